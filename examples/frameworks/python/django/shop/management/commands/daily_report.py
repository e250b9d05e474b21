from django.core.management.base import BaseCommand

from shop.locks import locks
from shop.work import send_report


class Command(BaseCommand):
    help = "Sends the daily report. Start it on every host: one of them sends it."

    def handle(self, *args: object, **options: object) -> None:
        if not locks.run_once("daily-report", "24h", lambda tick: send_report()):
            self.stdout.write("skipped: the report is running, or has run today")
