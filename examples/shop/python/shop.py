import asyncio, os, signal, sys
from dataclasses import asdict, dataclass
import httpx
from opentelemetry.sdk.trace import TracerProvider, export
from proglog import Delivery, aio, otel

@dataclass
class Order:
    id: int
    email: str

http = httpx.AsyncClient(timeout=30)

async def mail(job: Delivery[Order]) -> None:
    if job.data is None:
        return
    response = await http.post(os.environ["MAILER_URL"], json=asdict(job.data))
    response.raise_for_status()

async def main(url: str, arguments: list[str]) -> None:
    traces = TracerProvider()
    traces.add_span_processor(export.SimpleSpanProcessor(export.ConsoleSpanExporter()))
    async with aio.connect(url, middleware=[otel.Tracing(traces)]) as log:
        orders = await log.create_queue(
            "orders", "mailer", value_type=Order, after_dead_letter="continue"
        )
        if arguments[:1] == ["order"]:
            with traces.get_tracer("shop").start_as_current_span("checkout"):
                for n in range(1, int(arguments[1]) + 1):
                    await orders.append(Order(n, f"user{n}@example.com"), key=str(n))
            return
        stop, report = asyncio.Event(), Order(0, "staff@example.com")
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        orders.start_schedule("nightly", "0 3 * * *", report, time_zone="Europe/Berlin", stop=stop)
        await orders.group("mailer").run(mail, concurrency=8, shutdown_timeout=10, stop=stop)

if __name__ == "__main__":
    asyncio.run(main(os.environ.get("PROGLOG_SERVER", "http://127.0.0.1:8400"), sys.argv[1:]))
