//! A counting application on Rust's rdkafka. ../../kafka_applications_test.go describes it.

use std::env;
use std::error::Error;

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::util::Timeout;
use rdkafka::{ClientConfig, Message};
use tokio::io::{stdin, AsyncBufReadExt, BufReader};
use tokio::signal::unix::{signal, SignalKind};

type Outcome = Result<(), Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", env::var("BROKERS")?)
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism", "PLAIN")
        .set("sasl.username", env::var("LOGIN")?)
        .set("sasl.password", env::var("PASSWORD")?);
    if env::var("ROLE")? == "produce" {
        produce(config.create()?).await
    } else {
        consume(config.set("group.id", env::var("GROUP")?).create()?).await
    }
}

async fn produce(producer: FutureProducer) -> Outcome {
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (topic, value) = line.split_once(' ').ok_or("a line lacks its value")?;
        tokio::spawn(send(producer.clone(), topic.into(), value.into()));
    }
    Ok(())
}

async fn send(producer: FutureProducer, topic: String, value: String) {
    let record = FutureRecord::to(&topic).key(&value).payload(&value);
    match producer.send(record, Timeout::Never).await {
        Ok(at) => println!("record {topic} {} {} {value}", at.partition, at.offset),
        Err((error, _)) => println!("failed {value} {error}"),
    }
}

async fn consume(consumer: StreamConsumer) -> Outcome {
    let mut stopping = signal(SignalKind::terminate())?;
    consumer.subscribe(&env::var("TOPICS")?.split(',').collect::<Vec<_>>())?;
    loop {
        let received = tokio::select! {
            _ = stopping.recv() => return Ok(()), // dropping the consumer closes it
            received = consumer.recv() => received,
        };
        match received {
            Ok(m) => {
                let value = String::from_utf8_lossy(m.payload().unwrap_or_default());
                let (topic, partition, offset) = (m.topic(), m.partition(), m.offset());
                println!("record {topic} {partition} {offset} {value}");
            }
            // The library reports each lost connection in this way, and its examples go on.
            Err(KafkaError::MessageConsumption(code)) => eprintln!("{code}"),
            Err(error) => return Err(error.into()),
        }
    }
}
