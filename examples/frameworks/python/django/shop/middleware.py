import logging

import leasehold
from django.http import HttpRequest, JsonResponse
from django.utils.deprecation import MiddlewareMixin

logger = logging.getLogger(__name__)


class LockErrorMiddleware(MiddlewareMixin):
    """Responds with 409 if a lock is busy, and with 503 if it is lost or its store is down."""

    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse | None:
        if isinstance(error, leasehold.LockTimeout | leasehold.QueueFull):
            return JsonResponse({"detail": error.code}, status=409)
        if isinstance(error, leasehold.LockLost | leasehold.StoreUnavailable):
            logger.warning("%s failed: %s", request.path, error)
            return JsonResponse({"detail": error.code}, status=503)
        return None
