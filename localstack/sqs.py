"""LocalStack, on loopback only: `sqs.py STATE_FOLDER`.

The argument is not read; it says in the process list which checkout this belongs to.
"""

import functools
import threading

from localstack.runtime.main import main
from localstack.services.stores import LocalAttribute
from twisted.internet import endpoints

# LocalStack takes only the port from GATEWAY_LISTEN and would serve every interface.
endpoints.TCP4ServerEndpoint = functools.partial(endpoints.TCP4ServerEndpoint, interface="127.0.0.1")

# LocalStack creates each of its tables at the first use, without a lock. Of two concurrent requests,
# one can then lose what it stored, such as a subscription's filter policy.
table_lock = threading.RLock()
get_or_create_table = LocalAttribute.__get__


def get_table_under_lock(attribute: LocalAttribute, store: object, owner: type | None = None) -> object:
    with table_lock:
        return get_or_create_table(attribute, store, owner)


LocalAttribute.__get__ = get_table_under_lock

main()
