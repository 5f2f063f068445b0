"""Replays functions of tensors as CUDA graphs, which start all their operators in a single call.

Python takes longer to start an operator than a GPU takes to run it on a frame. A replay runs the
same kernels as a call, so results do not depend on which calls are replayed.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Hashable
from contextvars import ContextVar, copy_context
from functools import cache, lru_cache, wraps
from threading import Lock
from typing import Any, cast

import torch
from torch import Tensor

from vidstyle.ops.convert import map_tensors

logger = logging.getLogger(__name__)

_CALLS_BEFORE_REPLAY = 2
"""Number of equal calls after which a graph is recorded. Recording costs about two calls."""
_MAX_SIGNATURES = 96
"""Number of recent kinds of calls that are remembered, with their graphs."""
_MAX_MEMORY_FRACTION = 0.2
"""Largest fraction of a card's memory that the arguments and results of its graphs may take."""
_MIN_FREE_BYTES = 1e9
"""Free memory of a card below which nothing is recorded. During a recording, torch cannot give its
cache back, so another thread would run out of memory."""
_MAX_PIXELS = 2_500_000
"""Largest area of an argument, in pixels. Larger tensors keep a GPU busy without a graph, which
would hold on to their memory."""
_MAX_CONSTANTS = 256
"""Number of results that a function under `cache_constant` keeps."""

type _Arguments = tuple[tuple[Any, ...], dict[str, Any]]

_constants: ContextVar[list[object] | None] = ContextVar("constants", default=None)
"""The cached tensors that the running `replayable` function has used. None outside of such."""
_lock = Lock()
"""Guards `_graphs`, and the scratch memory that the graphs of a device share."""


class _Graph:
    """A recorded call, with the tensors that the call reads and writes."""

    def __init__(self, function: Callable[..., Any], arguments: _Arguments) -> None:
        self._inputs: list[Tensor] = []
        self._constants: list[object] = []  # a graph does not keep its operands alive
        _describe(arguments, self._inputs)
        self.device = self._inputs[0].device

        def call() -> Any:
            self._inputs[0].new_zeros(1)  # torch warns of a graph without any kernel
            return _run(function, arguments, self._constants)

        self._outputs = self._record(call)
        tensors = [*self._inputs]
        _describe(self._outputs, tensors)
        self.byte_count = sum(tensor.nbytes for tensor in tensors)

    def replay(self, tensors: list[Tensor]) -> Any:
        """Returns the result of the call for other values of its tensors."""
        for target, tensor in zip(self._inputs, tensors, strict=True):
            target.copy_(tensor)
        self._graph.replay()
        return map_tensors(torch.clone, self._outputs)

    def _record(self, call: Callable[[], Any]) -> Any:
        others = (x for x in _graphs.values() if isinstance(x, _Graph) and x.device == self.device)
        pool = next((other._graph.pool() for other in others), None)
        self._graph: Any = torch.cuda.CUDAGraph()
        # Unlike `torch.cuda.graph`, this neither waits for other threads nor empties the cache.
        with torch.cuda.device(self.device), torch.cuda.stream(_get_stream(self.device)):
            self._graph.capture_begin(pool, capture_error_mode="thread_local")
            try:
                return call()
            finally:
                self._graph.capture_end()


_graphs: OrderedDict[Hashable, _Graph | int] = OrderedDict()
"""Signature of a call → its graph, or else the number of such calls so far. Oldest first."""


def replayable[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Returns a function whose repeated calls on CUDA are replayed.

    The function must have no side effects, and must neither read from the device nor upload to it,
    except through `cache_constant`. Tensors may be passed in tuples, lists and dicts. A call is
    repeated if the tensors have the same shapes, and all other arguments are equal.
    """

    @wraps(function)
    def call(*positional: Any, **keywords: Any) -> Any:
        if _constants.get() is not None:  # the caller is replayed as a whole
            return function(*positional, **keywords)
        tensors: list[Tensor] = []
        arguments = positional, keywords
        signature = function, _describe(arguments, tensors)
        if not _can_replay(tensors):
            return function(*positional, **keywords)
        with _lock:
            entry = _graphs.pop(signature, 0)
            _graphs[signature] = entry if isinstance(entry, _Graph) else entry + 1
            if len(_graphs) > _MAX_SIGNATURES:
                _graphs.popitem(last=False)
            if isinstance(entry, _Graph):
                return entry.replay(tensors)
        # As in a replay, all tensors are copied, since their layout decides the order of sums.
        arguments = map_tensors(torch.clone, arguments)
        result = map_tensors(torch.clone, _run(function, arguments, []))
        if entry + 1 == _CALLS_BEFORE_REPLAY:
            with _lock:
                try:
                    _add_graph(signature, function, arguments, tensors[0].device)
                except RuntimeError as error:  # such as too little memory; plain calls still work
                    logger.info("cannot replay %s: %s", function.__name__, error)
        return result

    return cast(FunctionT, call)


def cache_constant[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Caches a function that returns tensors, so that `replayable` functions may call it."""
    cached = lru_cache(_MAX_CONSTANTS)(function)

    @wraps(function)
    def get(*arguments: Hashable) -> Any:
        value = cached(*arguments)
        if (used := _constants.get()) is not None:
            used.append(value)
        return value

    return cast(FunctionT, get)


@cache_constant
def channel_values(values: tuple[float, ...], device: torch.device) -> Tensor:
    """Returns one value for each channel of an image, (1, C, 1, 1). Do not modify the result."""
    return torch.tensor(values, dtype=torch.float32, device="cpu").view(1, -1, 1, 1).to(device)


def free_graphs() -> None:
    """Frees all graphs and their memory, unless a graph is being recorded or replayed."""
    if _lock.acquire(blocking=False):  # the garbage collector may call this at any point
        _graphs.clear()
        _lock.release()


def _add_graph(
    signature: Hashable, function: Callable[..., Any], arguments: _Arguments, device: torch.device
) -> None:
    """Records a call if the card has room, and drops the oldest graphs beyond their budget."""
    if torch.cuda.mem_get_info(device)[0] < _MIN_FREE_BYTES:
        torch.cuda.empty_cache()
    free_bytes, total_bytes = torch.cuda.mem_get_info(device)
    if free_bytes < _MIN_FREE_BYTES:
        return
    _graphs[signature] = _Graph(function, arguments)
    byte_count = 0
    for key, graph in [*reversed(_graphs.items())]:
        if isinstance(graph, _Graph) and graph.device == device:
            byte_count += graph.byte_count
            if byte_count > _MAX_MEMORY_FRACTION * total_bytes:
                del _graphs[key]


def _can_replay(tensors: list[Tensor]) -> bool:
    if not (tensors and _is_cuda(tensors[0])):
        return False
    return all(tensor.shape[-2:].numel() <= _MAX_PIXELS for tensor in tensors)


def _is_cuda(tensor: Tensor) -> bool:
    return tensor.is_cuda


def _run(function: Callable[..., Any], arguments: _Arguments, used: list[object]) -> Any:
    """Calls a function, without replaying the calls within, and adds its constants to `used`."""
    context = copy_context()
    context.run(_constants.set, used)
    return context.run(function, *arguments[0], **arguments[1])


def _describe(value: Any, tensors: list[Tensor]) -> Hashable:
    """Returns all of a value but the numbers in its tensors, which are added to `tensors`."""
    if isinstance(value, Tensor):
        tensors.append(value)
        return value.shape, value.stride(), value.dtype, value.device
    if isinstance(value, dict):
        value = [*value.items()]
    if isinstance(value, tuple | list):
        return tuple([_describe(item, tensors) for item in value])
    return value


@cache
def _get_stream(device: torch.device) -> Any:
    """Returns the stream on which a device's graphs are recorded."""
    return torch.cuda.Stream(device)  # type: ignore[no-untyped-call, unused-ignore]
