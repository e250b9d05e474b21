"""The project's leasehold client."""

import leasehold
from django.conf import settings

locks = leasehold.connect(settings.LEASEHOLD_URL)
