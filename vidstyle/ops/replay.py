"""Replays functions of tensors as CUDA graphs, which start all their operators in a single call.

Python takes longer to start an operator than a GPU takes to run it on a frame. A replay runs the
same kernels as a call, so results do not depend on which calls are replayed.
"""

import gc
import logging
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from functools import lru_cache, wraps
from threading import Lock
from typing import Any, ClassVar, NamedTuple, cast
from weakref import WeakSet

import torch
from torch import Tensor

from vidstyle.errors import is_out_of_gpu_memory
from vidstyle.ops.convert import Movable, is_cuda, map_tensors, move

logger = logging.getLogger(__name__)

_CALLS_BEFORE_REPLAY = 1
"""Number of plain calls before a recording. These calls fill the caches that a graph relies on."""
_CALLS_BEFORE_RETRY = 32
"""Number of plain calls after a failed recording. It doubles with each further failure."""
_MAX_SIGNATURES = 256
"""Largest number of call signatures without a graph for which repetitions are counted."""
_MAX_IDLE_CALLS = 1000
"""Number of other calls after which a graph no longer counts as in use, about three intervals."""
_MAX_MEMORY_FRACTION = 0.3
"""Largest fraction of a card's memory that graphs may take, with their arguments and scratch."""
_MIN_FREE_BYTES = 1e9
"""Free memory of a card below which nothing is recorded. During a recording, torch cannot give its
cache back."""
_MAX_PIXELS = 2_500_000
"""Largest area of an argument, in pixels. Larger tensors keep a GPU busy without a graph, which
would hold on to their memory."""
_MAX_CONSTANTS = 256
"""Number of results that a function under `cache_constant` keeps."""

type _Arguments = tuple[tuple[Any, ...], dict[str, Any]]
type _Tensors = dict[int, Tensor]
"""The distinct tensors in a value, by their `id`."""

_active: ContextVar[GraphCache | None] = ContextVar("graphs", default=None)
"""The cache for the next call. None within a `replayable` function, which is replayed whole."""
_constants: ContextVar[list[object]] = ContextVar("constants")
"""The cached tensors that the running `replayable` function has used."""
_lock = Lock()
"""Guards all caches. A replay overwrites its graph's tensors, and a cache can clear the others."""


class _Pool(NamedTuple):
    """The scratch memory of some graphs, and the stream on which they are recorded.

    torch keeps a workspace of cuBLAS for each stream, so pools must not share one.
    """

    handle: Any
    stream: Any


class _Graph:
    """A recorded call, with the tensors that the call reads and writes."""

    def __init__(self, function: Callable[..., Any], arguments: _Arguments, pool: _Pool) -> None:
        self._constants: list[object] = []  # a graph does not keep its operands alive
        arguments, self._pool, self.last_use = _clone(arguments), pool, 0
        self._inputs = [*_list_tensors(arguments).values()]
        self.byte_count = sum(tensor.nbytes for tensor in self._inputs)

        def call() -> Any:
            self._inputs[0].new_zeros(1)  # torch warns of a graph without any kernel
            return _run(function, arguments, self._constants)

        self._outputs = self._record(call)

    def replay(self, tensors: list[Tensor]) -> Any:
        """Returns the result of the call for other values of its tensors."""
        torch._foreach_copy_(self._inputs, tensors)
        self._graph.replay()
        return _clone(self._outputs)

    def _record(self, call: Callable[[], Any]) -> Any:
        self._graph: Any = torch.cuda.CUDAGraph()
        device, collects = self._inputs[0].device, gc.isenabled()
        gc.disable()  # freeing another graph would end the recording
        try:
            # Unlike `torch.cuda.graph`, this neither waits for the GPU nor empties the cache.
            with torch.cuda.device(device), torch.cuda.stream(self._pool.stream):
                self._graph.capture_begin(self._pool.handle, capture_error_mode="thread_local")
                try:
                    return call()
                finally:
                    self._graph.capture_end()
        finally:
            if collects:
                gc.enable()


class GraphCache:
    """The graphs of one engine, which end with it. They share one pool of scratch memory."""

    _all: ClassVar[WeakSet[GraphCache]] = WeakSet()

    def __init__(self, device: torch.device) -> None:
        self._device = device
        # With cudaMallocAsync, a graph's results have no memory until it is replayed.
        self._is_usable = is_cuda(device) and torch.cuda.get_allocator_backend() == "native"
        self._is_usable &= not torch.version.hip  # HIP can replay stale values: ROCm/hip#3887
        self._may_record = True
        self._graphs: dict[Hashable, _Graph] = {}
        self._countdowns: OrderedDict[Hashable, tuple[int, int]] = OrderedDict()
        """Maps a signature to the calls until its recording, and the delay after a failure."""
        self._pool = _Pool(None, None)
        self._scratch_bytes = self._call_count = 0
        with _lock:
            self._all.add(self)

    def __len__(self) -> int:
        return len(self._graphs)

    @contextmanager
    def activate(self) -> Iterator[None]:
        """Lets the `replayable` functions in the block use this cache."""
        token = _active.set(self if self._is_usable else None)
        try:
            yield
        finally:
            _active.reset(token)

    def call(self, function: Callable[..., Any], arguments: _Arguments) -> Any:
        """Returns the result of a function, from its graph if there is one by now."""
        found: _Tensors = {}
        signature = function, _describe(arguments, found)
        tensors = [*found.values()]
        if not _can_replay(tensors):
            return function(*arguments[0], **arguments[1])
        with _lock:
            self._call_count += 1
            graph = self._graphs.get(signature) or self._record(signature, function, arguments)
            if graph:
                graph.last_use = self._call_count
                return graph.replay(tensors)
        # As in a replay, all tensors are copied, since their layout decides the order of sums.
        return _clone(_run(function, _clone(arguments), []))

    def give_up(self) -> bool:
        """Frees all graphs on the device, and records no more. Returns whether there were any."""
        with _lock:
            caches = [other for other in self._all if other._device == self._device and len(other)]
            for other in caches:
                other._clear()
            self._may_record = False
        return bool(caches)

    def _record(
        self, signature: Hashable, function: Callable[..., Any], arguments: _Arguments
    ) -> _Graph | None:
        """Returns a new graph of a call, if the call has been repeated, and the card has room."""
        first = _CALLS_BEFORE_REPLAY, _CALLS_BEFORE_RETRY
        remaining, delay = self._countdowns.pop(signature, first)
        if len(self._countdowns) >= _MAX_SIGNATURES:
            self._countdowns.popitem(last=False)
        if remaining or not self._may_record:
            self._countdowns[signature] = remaining - 1, delay
            return None
        try:
            self._add_graph(signature, function, arguments)
        except RuntimeError as error:  # such as too little memory; plain calls still work
            logger.info("cannot replay %s: %s", function.__name__, error)
            self._countdowns[signature] = delay, 2 * delay
            self._clear()  # the shared scratch memory is freed only with the last graph
        if signature not in self._graphs:
            torch.cuda.empty_cache()  # no other pool can use the memory of a freed one
        return self._graphs.get(signature)

    def _add_graph(
        self, signature: Hashable, function: Callable[..., Any], arguments: _Arguments
    ) -> None:
        """Records a call in place of idle graphs. Raises RuntimeError if there is no room."""
        for key, graph in [*self._graphs.items()]:
            if self._call_count - graph.last_use > _MAX_IDLE_CALLS:
                del self._graphs[key]
        if not self._graphs:
            stream = torch.cuda.Stream(self._device)  # type: ignore[no-untyped-call, unused-ignore]
            self._pool, self._scratch_bytes = _Pool(torch.cuda.graph_pool_handle(), stream), 0
        if torch.cuda.mem_get_info(self._device)[0] < _MIN_FREE_BYTES:
            torch.cuda.empty_cache()
        free_bytes, total_bytes = torch.cuda.mem_get_info(self._device)
        if free_bytes < _MIN_FREE_BYTES:
            raise torch.OutOfMemoryError("the card is nearly full")
        reserved_bytes = torch.cuda.memory_reserved(self._device)
        self._graphs[signature] = _Graph(function, arguments, self._pool)
        self._scratch_bytes += torch.cuda.memory_reserved(self._device) - reserved_bytes
        limit = _MAX_MEMORY_FRACTION * total_bytes
        if self._count_bytes() > limit:
            raise torch.OutOfMemoryError("the graphs would exceed their share of the card")
        others = [x for x in self._all if x._device == self._device and x is not self]
        if sum(cache._count_bytes() for cache in (self, *others)) > limit:
            retry = _CALLS_BEFORE_RETRY, _CALLS_BEFORE_RETRY
            for other in others:  # a cache that is still in use records again after a while
                other._countdowns.update(dict.fromkeys(other._graphs, retry))
                other._clear()
            torch.cuda.empty_cache()

    def _count_bytes(self) -> int:
        return self._scratch_bytes + sum(graph.byte_count for graph in self._graphs.values())

    def _clear(self) -> None:
        self._graphs.clear()
        self._scratch_bytes = 0


def replayable[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Returns a function whose repeated calls are replayed while a `GraphCache` is active.

    The function must have no side effects, and must neither read from the device nor upload to it,
    except through `cache_constant`. Tensors may be passed in tuples, lists, dicts and `Movable`
    objects. A call is repeated if the tensors have the same shapes, and all else is equal.
    """

    @wraps(function)
    def call(*positional: Any, **keywords: Any) -> Any:
        if (graphs := _active.get()) is None:
            return function(*positional, **keywords)
        return graphs.call(function, (positional, keywords))

    return cast(FunctionT, call)


def retry_without_graphs[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Returns a function that frees the graphs, and is called again, if the card runs full."""

    @wraps(function)
    def call(*positional: Any, **keywords: Any) -> Any:
        try:
            return function(*positional, **keywords)
        except RuntimeError as error:
            graphs = _active.get()
            if graphs is None or not (is_out_of_gpu_memory(error) and graphs.give_up()):
                raise
        logger.info("going on without CUDA graphs, since the card is full")
        return function(*positional, **keywords)

    return cast(FunctionT, call)


def cache_constant[FunctionT: Callable[..., Any]](function: FunctionT) -> FunctionT:
    """Caches a function that returns tensors, so that `replayable` functions may call it."""
    cached = lru_cache(_MAX_CONSTANTS)(function)

    @wraps(function)
    def get(*arguments: Hashable) -> Any:
        return keep_for_replay(cached(*arguments))

    return cast(FunctionT, get)


def keep_for_replay[ValueT](value: ValueT) -> ValueT:
    """Returns a value from a cache, whose tensors then last as long as any graph that uses them."""
    _constants.get([]).append(value)
    return value


@cache_constant
def channel_values(values: tuple[float, ...], device: torch.device) -> Tensor:
    """Returns one value for each channel of an image, (1, C, 1, 1). Do not modify the result."""
    return move(torch.tensor(values, dtype=torch.float32, device="cpu").view(1, -1, 1, 1), device)


def _can_replay(tensors: list[Tensor]) -> bool:
    if not (tensors and is_cuda(tensors[0].device)):
        return False
    return all(tensor.shape[-2:].numel() <= _MAX_PIXELS for tensor in tensors)


def _run(function: Callable[..., Any], arguments: _Arguments, used: list[object]) -> Any:
    """Calls a function, without replaying the calls within, and adds its constants to `used`."""
    context = copy_context()
    context.run(_active.set, None)
    context.run(_constants.set, used)
    return context.run(function, *arguments[0], **arguments[1])


def _clone(value: Any) -> Any:
    """Returns a value with a copy of each distinct tensor."""
    if not (tensors := _list_tensors(value)):
        return value
    # One call copies them all, and a factor of True keeps each dtype.
    copies = dict(zip(tensors, torch._foreach_mul([*tensors.values()], True), strict=True))
    return map_tensors(lambda tensor: copies[id(tensor)], value)


def _list_tensors(value: Any) -> _Tensors:
    tensors: _Tensors = {}
    map_tensors(lambda tensor: tensors.setdefault(id(tensor), tensor), value)
    return tensors


def _describe(value: Any, tensors: _Tensors) -> Hashable:
    """Returns a value's signature, which omits tensor contents. Adds its tensors to `tensors`."""
    if isinstance(value, Tensor):
        if id(value) in tensors:
            return Tensor, [*tensors].index(id(value))
        tensors[id(value)] = value
        return value.shape, value.stride(), value.dtype, value.device
    if isinstance(value, Movable):
        value = vars(value)
    if isinstance(value, dict):
        value = [*value.items()]
    if isinstance(value, tuple | list):
        return tuple([_describe(item, tensors) for item in value])
    return cast(Hashable, (type(value), value))  # 2 equals 2.0, but can give another dtype
