"""Replace this with your application's work."""

import random
import time


def fetch_price(sku: str) -> int:
    time.sleep(5)
    return random.randrange(100, 200)


def send_report() -> None:
    print("sending the report")
