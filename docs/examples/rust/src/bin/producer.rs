//! Writes three orders.

use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::util::Timeout;
use rdkafka::{ClientConfig, ClientContext, Message};

struct Report;

impl ClientContext for Report {}

impl ProducerContext for Report {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, _: ()) {
        match result {
            Ok(record) => println!("stored in partition {} at offset {}", record.partition(), record.offset()),
            Err((error, _)) => {
                eprintln!("an order may not be stored: {error}");
                std::process::exit(1);
            }
        }
    }
}

fn main() -> rdkafka::error::KafkaResult<()> {
    let producer: BaseProducer<Report> = ClientConfig::new()
        .set("bootstrap.servers", std::env::var("BOOTSTRAP_SERVERS").unwrap_or("127.0.0.1:9092".into()))
        .set("enable.idempotence", "true")
        .set("partitioner", "murmur2_random")
        .set("retry.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "1000")
        .set("socket.timeout.ms", "10000")
        .create_with_context(Report)?;
    for (customer, item) in [("alice", "a book"), ("carol", "a pen"), ("alice", "a lamp")] {
        producer.send(BaseRecord::to("orders").key(customer).payload(item)).map_err(|(error, _)| error)?;
    }
    producer.flush(Timeout::Never)
}
