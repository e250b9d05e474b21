"""Replace this with your application's work."""

import time


def import_page(account_id: int, page: int, fencing_token: int) -> None:
    print(f"importing page {page} of account {account_id} with fencing token {fencing_token}")
    time.sleep(3)


def rebuild_index() -> None:
    print("rebuilding the index")
    time.sleep(5)
