import os
from typing import Annotated

from fastapi import Depends, FastAPI
from pydantic import BaseModel
from sqlalchemy import make_url
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from starlette.routing import Route

from ordered_outbox import AsyncInbox, Event, EventType, Outbox


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Order(Base):
    __tablename__ = "shop_order"
    cents: Mapped[int]


class Booking(Base):
    __tablename__ = "shop_booking"
    order: Mapped[str]
    cents: Mapped[int]


class Paid(BaseModel):
    cents: int


async def get_session():
    async with sessions() as session:
        yield session


ORDER_PAID = EventType("OrderPaid", aggregate_type="order", payload=Paid)

engine = create_async_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+asyncpg"))
sessions = async_sessionmaker(engine)
outbox = Outbox("messages")
inbox = AsyncInbox(sessions, secrets=os.environ["WEBHOOK_SECRET"])
app = FastAPI()
app.routes.append(Route("/events", inbox.asgi))


@app.post("/orders/{order_id}/pay", status_code=204)
async def pay(order_id: int, session: Annotated[AsyncSession, Depends(get_session)]):
    async with session.begin():
        session.add(Order(id=order_id, cents=1999))
        await outbox.aenqueue(session, ORDER_PAID(f"order-{order_id}", Paid(cents=1999)))


@inbox.on(ORDER_PAID)
async def book(event: Event[Paid], tx: AsyncSession):
    tx.add(Booking(order=event.aggregate_id, cents=event.payload.cents))
