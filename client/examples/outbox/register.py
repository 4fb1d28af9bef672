#!/usr/bin/env python3
"""Registers a user: register.py EMAIL. Connects to the database in DATABASE_URL. See docs/how-to/outbox.md."""
import os
import sys

import psycopg
from psycopg.types.json import Jsonb


def register(database, email):
    """Stores the user and the event in one transaction, so that either both exist or neither does."""
    with database.transaction():
        (user_id,) = database.execute("INSERT INTO users (email) VALUES (%s) RETURNING id", [email]).fetchone()
        database.execute("INSERT INTO outbox (aggregatetype, aggregateid, payload) VALUES ('registration', %s, %s)",
                         [str(user_id), Jsonb({"email": email})])


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as connection:
        register(connection, sys.argv[1])
