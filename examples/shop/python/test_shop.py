import asyncio

import httpx
import pytest
from proglog.testing import delivery

import shop


def test_an_order_becomes_a_job(proglog_url, proglog_log):
    asyncio.run(shop.main(proglog_url, ["order", "1"]))
    (job,) = proglog_log.topic("orders", value_type=shop.Order).read()
    assert job.data == shop.Order(1, "user1@example.com")


def test_a_job_fails_while_the_mailer_is_down(monkeypatch):
    mailer = httpx.MockTransport(lambda request: httpx.Response(503))
    monkeypatch.setattr(shop, "http", httpx.AsyncClient(transport=mailer))
    monkeypatch.setenv("MAILER_URL", "http://127.0.0.1:8025")
    with pytest.raises(httpx.HTTPStatusError):
        asyncio.run(shop.mail(delivery(shop.Order(1, "ann@example.com"))))
