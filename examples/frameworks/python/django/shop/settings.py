"""The settings of the example, which are for development only."""

import os
from pathlib import Path

LEASEHOLD_URL = os.environ["LEASEHOLD_URL"]
MIDDLEWARE = ["shop.middleware.LockErrorMiddleware"]

DEBUG = True
SECRET_KEY = "example"
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": Path(__file__).parents[1] / "db.sqlite3",
        "ATOMIC_REQUESTS": True,
    }
}
