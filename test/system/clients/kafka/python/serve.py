"""The drivers' side of the protocol that ../driver.ts defines."""

import io
import json
import logging
import ssl
import sys


def serve(**operations):
    """Performs the requests on standard input until it ends. Each operation returns its response."""
    for line in sys.stdin:
        request = json.loads(line)
        # aiokafka and kafka-python only log why they cannot connect.
        log = io.StringIO()
        logging.basicConfig(stream=log, level=logging.WARNING, force=True)
        try:
            response = operations[request["operation"]](request)
        except Exception as error:  # noqa: BLE001 (the checker judges every error)
            response = {"error": f"{error!r}\n{log.getvalue()[-2_000:]}"}
        print(json.dumps(response), flush=True)


def to_bytes(text):
    return None if text is None else text.encode()


def to_text(data):
    return None if data is None else data.decode()


def headers_of(record):
    return [(header["name"], to_bytes(header["value"])) for header in record["headers"]]


def consumed_record(partition, offset, key, value, headers, timestamp):
    return {
        "partition": partition,
        "offset": offset,
        "key": to_text(key),
        "value": to_text(value),
        "headers": [{"name": name, "value": to_text(data)} for name, data in headers or []],
        "timestamp": timestamp,
    }


# aiokafka began as a port of kafka-python, so the following functions serve both.


def connection_options(request, token_provider):
    options = {"bootstrap_servers": request["brokers"], "client_id": request["clientId"]}
    security = request.get("security")
    if security is None:
        return options
    context = ssl.create_default_context(cafile=security["ca"])
    if "certificate" in security:
        context.load_cert_chain(security["certificate"], security["key"])
    options.update(security_protocol="SSL", ssl_context=context)
    if "mechanism" in security:
        options.update(security_protocol="SASL_SSL", sasl_mechanism=security["mechanism"])
        if security["mechanism"] == "PLAIN":
            options.update(sasl_plain_username="token", sasl_plain_password=security["token"])
        else:
            options.update(sasl_oauth_token_provider=token_provider(security["token"]))
    return options


def isolation_options(request):
    return {"isolation_level": "read_committed"} if "committed" in request else {}


def send_arguments(record):
    return {
        "partition": record["partition"],
        "key": to_bytes(record["key"]),
        "value": to_bytes(record["value"]),
        "headers": headers_of(record),
        "timestamp_ms": record.get("timestamp"),
    }


def polled_records(by_partition):
    return [
        consumed_record(m.partition, m.offset, m.key, m.value, m.headers, m.timestamp)
        for messages in by_partition.values()
        for m in messages
    ]
