"""Keeps other websites that are open in the user's browser away from a local studio."""

from starlette.datastructures import Headers
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send


class SameOriginMiddleware:
    """Refuses a request whose `Origin` header names another host or port than its `Host` header.

    Starlette's `CORSMiddleware` would only hide the response, and still run the request.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Passes a request on to the application, or answers with the status 403."""
        headers = Headers(raw=scope.get("headers", []))  # start-up and shutdown have no headers
        host = headers.get("host")
        if headers.get("origin") in (None, f"http://{host}", f"https://{host}"):
            await self._app(scope, receive, send)
        else:
            await PlainTextResponse("Invalid origin header", 403)(scope, receive, send)


LOCAL_MIDDLEWARE = (
    Middleware(TrustedHostMiddleware, allowed_hosts=["localhost", "127.0.0.1", "[::1]"]),
    Middleware(SameOriginMiddleware),
)
"""The middleware of a studio without a password. The host names defeat DNS rebinding. Any port is
allowed, since a tunnel can forward the studio to another port."""
