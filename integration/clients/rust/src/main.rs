//! Plays one role with the official Rust client. ../../doc.go describes the roles.

use std::{env, error::Error, future::pending, ops::Range, time::Duration};

use futures::{Stream, StreamExt};
use rabbitmq_stream_client::{
    error::{ClientError, ConsumerDeliveryError, ConsumerStoreOffsetError},
    types::{Delivery, HashRoutingMurmurStrategy, Message, OffsetSpecification, ResponseCode, RoutingStrategy},
    ConfirmationStatus, Environment, FilterConfiguration, NoDedup, Producer, TlsConfiguration,
};
use tokio::time::{sleep, timeout};
use OffsetSpecification::{First, Offset};

type Result<T = (), E = Box<dyn Error>> = std::result::Result<T, E>;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(200);

#[tokio::main]
async fn main() -> Result {
    let host = env::var("BROKER_HOST").unwrap_or("localhost".into());
    let mut builder = Environment::builder().host(&host).port(env::var("PORT")?.parse()?);
    if let Ok(file) = env::var("CA_FILE") {
        builder = builder.tls(TlsConfiguration::builder().enable(true).add_root_certificates(file).build()?);
    }
    let broker = &builder.build().await?;
    let stream = &env::var("STREAM")?;
    match env::var("ROLE")?.as_str() {
        "publish" => {
            broker.stream_creator().create(stream).await?;
            publish(broker.producer().build(stream).await?).await
        }
        "publish-named" => publish_named(broker, stream).await,
        "publish-filtered" => publish(broker.producer().filter_value_extractor(colour).build(stream).await?).await,
        "publish-partitioned" => publish_partitioned(broker, stream).await,
        "publish-reconnecting" => publish_reconnecting(broker, stream).await,
        "consume" => {
            let start = env::var("OFFSET").map_or(Ok(First), |offset| offset.parse().map(Offset))?;
            print_all(broker.consumer().offset(start).build(stream).await?).await
        }
        "consume-filtered" => {
            let filter = FilterConfiguration::new(vec![env::var("FILTER")?], false);
            print_all(broker.consumer().offset(First).filter_input(Some(filter)).build(stream).await?).await
        }
        "consume-group" => {
            let member = broker.super_stream_consumer().name("reader").enable_single_active_consumer(true);
            print_all(member.consumer_update(|_, _| async { First }).build(stream).await?).await
        }
        "consume-stored" => consume_stored(broker, stream).await,
        "consume-reconnecting" => consume_reconnecting(broker, stream).await,
        role => Err(format!("unknown role {role}").into()),
    }
}

async fn publish(producer: Producer<NoDedup>) -> Result {
    for numbers in rounds() {
        producer.batch_send_with_confirm(numbers.map(message).collect()).await?.iter().for_each(print_confirm);
    }
    Ok(())
}

async fn publish_named(broker: &Environment, stream: &str) -> Result {
    let mut producer = broker.producer().name("writer").build(stream).await?;
    for numbers in rounds() {
        producer.batch_send_with_confirm(numbers.map(with_id).collect()).await?.iter().for_each(print_confirm);
    }
    Ok(())
}

async fn publish_partitioned(broker: &Environment, stream: &str) -> Result {
    broker.stream_creator().create_super_stream(stream, 3, None).await?;
    let routing = RoutingStrategy::HashRoutingStrategy(HashRoutingMurmurStrategy { routing_extractor: &body });
    let mut producer = broker.super_stream_producer(routing).build(stream).await?;
    for n in rounds().flatten() {
        let sent = producer.send(message(n), |status| async { print_confirm(&status.unwrap()) }).await;
        sent.map_err(|error| format!("{error:?}"))?;
    }
    Ok(())
}

/// The client does not reconnect, so this builds a new producer and repeats the round.
async fn publish_reconnecting(broker: &Environment, stream: &str) -> Result {
    let connect = || broker.producer().name("writer").build(stream);
    let mut producer = connect().await?;
    for numbers in rounds() {
        loop {
            let batch = numbers.clone().map(with_id).collect();
            match timeout(ANSWER_WITHIN, producer.batch_send_with_confirm(batch)).await {
                Ok(Ok(all)) if all.len() == numbers.clone().count() && all.iter().all(|s| s.confirmed()) => {
                    all.iter().for_each(print_confirm);
                    break;
                }
                _ => sleep(RETRY_AFTER).await,
            }
            if let Ok(Ok(replacement)) = timeout(ANSWER_WITHIN, connect()).await {
                producer = replacement;
            }
        }
    }
    Ok(())
}

async fn consume_stored(broker: &Environment, stream: &str) -> Result {
    let named = broker.consumer().name("reader").build(stream).await?;
    let next = match named.query_offset().await {
        Ok(stored) => stored + 1,
        Err(ConsumerStoreOffsetError::Client(ClientError::RequestError(ResponseCode::OffsetNotFound))) => 0,
        Err(error) => return Err(error.into()),
    };
    print_all(broker.consumer().offset(Offset(next)).build(stream).await?.take(100)).await?;
    named.store_offset(next + 99).await?;
    pending().await
}

async fn consume_reconnecting(broker: &Environment, stream: &str) -> Result {
    let mut next = 0;
    loop {
        if let Ok(Ok(mut consumer)) = timeout(ANSWER_WITHIN, broker.consumer().offset(Offset(next)).build(stream)).await
        {
            while let Some(Ok(delivery)) = consumer.next().await {
                print_message(&delivery);
                next = delivery.offset() + 1;
            }
        }
        sleep(RETRY_AFTER).await;
    }
}

fn rounds() -> impl Iterator<Item = Range<u64>> {
    println!("ready");
    std::io::stdin().lines().map(|line| {
        let first: u64 = line.unwrap().parse().unwrap();
        first..first + 100
    })
}

fn message(n: u64) -> Message {
    Message::builder().body(n.to_string()).build()
}

fn with_id(n: u64) -> Message {
    Message::builder().body(n.to_string()).publishing_id(n + 1).build()
}

fn body(message: &Message) -> String {
    String::from_utf8_lossy(message.data().unwrap_or_default()).into()
}

fn colour(message: &Message) -> String {
    ["red", "blue"][body(message).parse::<usize>().unwrap() / 100 % 2].into()
}

fn print_confirm(status: &ConfirmationStatus) {
    println!("{}", if status.confirmed() { "confirmed" } else { "refused" });
}

fn print_message(delivery: &Delivery) {
    println!("message {} {} {}", delivery.stream(), delivery.offset(), body(delivery.message()));
}

async fn print_all(mut consumer: impl Stream<Item = Result<Delivery, ConsumerDeliveryError>> + Unpin) -> Result {
    while let Some(delivery) = consumer.next().await {
        print_message(&delivery?);
    }
    Ok(())
}
