from django.urls import path

from shop import views

urlpatterns = [
    path("products/<slug:sku>/refresh", views.refresh_price),
    path("products/<slug:sku>/raise", views.raise_price),
]
