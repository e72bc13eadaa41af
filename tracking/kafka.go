package tracking

import (
	"fmt"
	"hash/crc32"
	"strconv"
)

// kafkaProducerForm has a # for each hexadecimal digit of a Kafka producer's name.
const kafkaProducerForm = "kafka-################-####-########"

// kafkaProducersMin is the lowest cap for Kafka's producers. A producer's name must outlast the starts of others while
// it reconnects, however few publishers a stream is meant to remember.
const kafkaProducersMin = 1024

// kafkaProducers returns the cap for Kafka's producers. It is lower than that for publishers, because departed
// producers fill it sooner or later, and each snapshot then repeats their names.
func (c Caps) kafkaProducers() int { return max(c.Publishers/4, kafkaProducersMin) }

// KafkaProducerName returns the publisher name under which an idempotent Kafka producer writes to one partition.
//
// Kafka counts sequences for each id, epoch and partition. The last part is a hash of the topic and the partition,
// because two topics can lead to one stream. Logs hold these names, so the form must never change.
func KafkaProducerName(id int64, epoch int16, topic string, partition int32) string {
	hash := crc32.ChecksumIEEE(fmt.Appendf(nil, "%s/%d", topic, partition))
	return fmt.Sprintf("kafka-%016x-%04x-%08x", uint64(id), uint16(epoch), hash)
}

// SplitKafkaProducer returns the epoch in a Kafka producer's name, and the rest, which all its epochs share.
// The name must pass IsKafkaProducer.
func SplitKafkaProducer(name string) (producer string, epoch uint16) {
	const from, to = len("kafka-################-"), len("kafka-################-####")
	number, _ := strconv.ParseUint(name[from:to], 16, 16) // the form has only digits there
	return name[:from] + name[to:], uint16(number)
}

// IsKafkaProducer reports whether a publisher name has the exact form of KafkaProducerName.
// A prefix is not enough, because a stream publisher may well be called kafka-bridge.
func IsKafkaProducer(name string) bool { return hasKafkaForm(name) }

func hasKafkaForm[Name string | []byte](name Name) bool {
	if len(name) != len(kafkaProducerForm) {
		return false
	}
	for i := range len(name) {
		fits := name[i] == kafkaProducerForm[i]
		if kafkaProducerForm[i] == '#' {
			fits = isLowerHex(name[i])
		}
		if !fits {
			return false
		}
	}
	return true
}

func isLowerHex(c byte) bool {
	digit := '0' <= c && c <= '9'
	letter := 'a' <= c && c <= 'f'
	return digit || letter
}
