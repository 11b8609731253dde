//! Prints each order at least once.

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::{ClientConfig, Message};

fn main() -> KafkaResult<()> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", std::env::var("BOOTSTRAP_SERVERS").unwrap_or("127.0.0.1:9092".into()))
        .set("group.id", "shipping")
        .set("group.protocol", "consumer")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.offset.store", "false")
        .set("auto.commit.interval.ms", "1000")
        .set("retry.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "1000")
        .set("socket.timeout.ms", "10000")
        .create()?;
    consumer.subscribe(&["orders"])?;
    for polled in consumer.iter() {
        match polled {
            Ok(order) => {
                let customer = String::from_utf8_lossy(order.key().unwrap_or_default());
                let item = String::from_utf8_lossy(order.payload().unwrap_or_default());
                println!("{customer} ordered {item}");
                // The client commits stored offsets in the background.
                consumer.store_offset_from_message(&order)?;
            }
            Err(error @ KafkaError::MessageConsumptionFatal(_)) => return Err(error),
            // The client recovers from all other errors, such as a lost connection.
            Err(error) => eprintln!("{error}"),
        }
    }
    Ok(())
}
