//! The Rust program of docs/clients/README.md. A test keeps both the same.

use futures_lite::StreamExt;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions,
};
use lapin::{BasicProperties, Connection, ConnectionProperties, types::FieldTable};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::var("AMQP_URL").unwrap_or("amqp://guest:guest@localhost:5672/%2F".into());
    let connection = Connection::connect(&url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare("orders".into(), durable, FieldTable::default()).await?;
    let persistent = BasicProperties::default().with_delivery_mode(2);
    let publish = BasicPublishOptions::default();
    let confirm =
        channel.basic_publish("".into(), "orders".into(), publish, b"two apples", persistent).await?;
    confirm.await?;
    let consume = BasicConsumeOptions::default();
    let mut deliveries =
        channel.basic_consume("orders".into(), "".into(), consume, FieldTable::default()).await?;
    let delivery = deliveries.next().await.ok_or("the channel was closed")??;
    println!("{}", String::from_utf8_lossy(&delivery.data));
    delivery.ack(BasicAckOptions::default()).await?;
    connection.close(200, "done".into()).await?;
    Ok(())
}
