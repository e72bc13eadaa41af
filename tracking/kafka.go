package tracking

import (
	"fmt"
	"hash/crc32"
	"strconv"
)

// kafkaProducerForm has a # for each hexadecimal digit of a Kafka producer's name.
const kafkaProducerForm = "kafka-################-####-########"

// The place of the epoch in that form.
const epochFrom, epochTo = len("kafka-################-"), len("kafka-################-####")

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
	number, _ := strconv.ParseUint(name[epochFrom:epochTo], 16, 16) // the form has only digits there
	return name[:epochFrom] + name[epochTo:], uint16(number)
}

// JoinKafkaProducer is the reverse of SplitKafkaProducer.
func JoinKafkaProducer(producer string, epoch uint16) string {
	return fmt.Sprintf("%s%04x%s", producer[:epochFrom], epoch, producer[epochFrom:])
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

// WidenKafkaSequence returns the number nearest to next that ends in the 31 bits of a batch's sequence. Kafka's sequences
// wrap, but publishing ids have 64 bits and must keep rising. If the nearest number is negative, it returns the sequence
// itself, which then lies ahead of next.
func WidenKafkaSequence(sequence int32, next uint64) uint64 {
	if wide := int64(next) + KafkaSequenceDistance(int32(next), sequence); wide >= 0 {
		return uint64(wide)
	}
	return uint64(sequence)
}

// KafkaSequenceDistance returns how far a sequence lies after another, or before it if negative.
func KafkaSequenceDistance(from, to int32) int64 { return int64((to - from) << 1 >> 1) }
