"""``relay.py URL STEPS LAST WHO`` continues a saga of STEPS steps, and is cancelled after step LAST.

Each step prints its number, the input and the earlier results, with ``-`` for none. An odd step
returns WHO, and an even one nothing.
"""

import sys

import leasehold

url, count, last, who = sys.argv[1:]


def act(task: leasehold.SagaContext) -> str | None:
    if int(task.step) > int(last):
        sys.exit()
    print(task.step, task.input, *(result or "-" for result in task.results.values()))
    return who if int(task.step) % 2 else None


steps = [leasehold.SagaStep(str(index), act) for index in range(int(count))]
leasehold.connect(url).saga("relay", steps).run("1", "baton")
