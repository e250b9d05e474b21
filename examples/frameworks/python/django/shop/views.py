import leasehold
from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.views.decorators.http import require_POST

from shop.locks import locks
from shop.models import Product
from shop.transactions import locked_transaction
from shop.work import fetch_price


@transaction.non_atomic_requests  # the write must commit before the lock is released
@require_POST
def refresh_price(request: HttpRequest, sku: str) -> JsonResponse:
    with locks.lock(f"product:{sku}", ttl=30, wait=3) as lease:
        Product.objects.get_or_create(sku=sku)
        price = fetch_price(sku)

        token = lease.fencing_token
        product = Product.objects.filter(sku=sku, fencing_token__lte=token)
        if not product.update(price=price, fencing_token=token):
            raise leasehold.LockLost(f"a later holder has written product {sku}")
    return JsonResponse({"price": price})


@transaction.non_atomic_requests
@require_POST
def raise_price(request: HttpRequest, sku: str) -> JsonResponse:
    with locked_transaction(f"product:{sku}"):
        product, _ = Product.objects.get_or_create(sku=sku)
        product.price = (product.price or 0) + 1
        product.save(update_fields=["price"])
    return JsonResponse({"price": product.price})
