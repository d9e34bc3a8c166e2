"""transactions.py DATA CONFIGURATION: commits and rolls back until its input ends, then compares the tables with what it was told."""

import select
import sys
import time

import chdb

TABLES = [
    "CREATE TABLE events (number UInt64) ENGINE = MergeTree ORDER BY number",
    "CREATE TABLE latest (key UInt64, number UInt64) ENGINE = MergeTree ORDER BY key UNIQUE KEY key",
    "CREATE TABLE map (number UInt64, state String) ENGINE = KeeperMap('/map') PRIMARY KEY number",
]

connection = chdb.connect(f"{sys.argv[1]}?config-file={sys.argv[2]}")
cursor = connection.cursor()


def execute(query: str) -> list[tuple[int, ...]]:
    cursor.execute(query)
    return list(cursor.fetchall() or [])


def execute_with_retries(query: str) -> None:
    """Until it succeeds: it may be repeated, and the servers may be away for a while."""
    while True:
        try:
            execute(query)
            return
        except RuntimeError as error:
            print("again:", str(error)[:300], flush=True)
            time.sleep(0.2)


def transaction(number: int, end: str) -> bool | None:
    """Whether it has succeeded; None if that is not known."""
    try:
        execute("BEGIN TRANSACTION")
        execute(f"INSERT INTO events VALUES ({number})")
    except RuntimeError as error:
        print("given up:", str(error)[:300], flush=True)
        roll_back()
        return False
    try:
        execute(end)
        return True
    except RuntimeError as error:
        print("unknown:", str(error)[:300], flush=True)
        roll_back()
        return None


def roll_back() -> None:
    try:
        execute("ROLLBACK")
    except RuntimeError as error:
        print("no rollback:", str(error)[:300], flush=True)


execute("SET enable_unique_key = 1")
for table in TABLES:
    execute_with_retries(table)
committed: set[int] = set()
rolled_back: set[int] = set()
number = 0
while not select.select([sys.stdin], [], [], 0)[0]:
    number += 1
    end = "ROLLBACK" if number % 4 == 0 else "COMMIT"
    done = transaction(number, end)
    if done is not None:
        (committed if done and end == "COMMIT" else rolled_back).add(number)
    execute_with_retries(f"INSERT INTO latest VALUES ({number % 7}, {number})")
    execute_with_retries(f"INSERT INTO map VALUES ({number}, 'there')")
    if done and end == "COMMIT":
        print("committed", number, flush=True)

there = [row[0] for row in execute("SELECT number FROM events")]
assert len(there) == len(set(there)), "a row is duplicated"
assert committed <= set(there), f"lost: {committed - set(there)}"
assert not rolled_back & set(there), f"not rolled back: {rolled_back & set(there)}"
latest = dict(execute("SELECT key, number FROM latest"))
assert latest == {n % 7: n for n in range(max(number - 6, 1), number + 1)}, latest
assert execute("SELECT count() FROM map WHERE state = 'there'")[0][0] == number
print(f"{len(committed)} committed, {len(rolled_back)} rolled back: all verified", flush=True)
connection.close()
