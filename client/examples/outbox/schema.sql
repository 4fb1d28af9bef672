-- The tables of the outbox example. See docs/how-to/outbox.md.

CREATE TABLE users (
    id    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    email text NOT NULL UNIQUE
);

-- The column names are the defaults of Debezium's outbox event router.
CREATE TABLE outbox (
    id            uuid PRIMARY KEY DEFAULT gen_random_uuid(), -- becomes the record's header "id"
    aggregatetype text NOT NULL,                              -- selects the topic outbox.event.AGGREGATETYPE
    aggregateid   text NOT NULL,                              -- becomes the key
    payload       jsonb NOT NULL                              -- becomes the value
);

CREATE PUBLICATION outbox FOR TABLE outbox;

-- The events that the mailer has handled. This table may be in another database.
CREATE TABLE sent_mail (
    event_id uuid PRIMARY KEY
);
