import json
import sys
from itertools import chain
from typing import Any

from django.core.management.base import BaseCommand

from shop.services import admitted, apply_order


class Command(BaseCommand):
    help = "Applies messages from standard input, one in each line."

    def handle(self, *args: Any, **options: Any) -> None:
        for message in chain(admitted(), map(json.loads, sys.stdin)):
            self.stdout.write(apply_order(message))
