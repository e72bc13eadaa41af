package kafka

import "github.com/millrace/millrace/tracking"

// Until all nodes run release 0.10, a leader knows only each producer's last sequence, and takes any batch that it gets. So
// the client's node judges in its place, with this file and producers_recent.go.

// checkSequence returns a batch's widened sequence, unless the batch would leave a gap or be dropped wrongly.
//
//	the batch begins
//	  at next                             it passes
//	  below next, and may be a resend     it passes, and the leader drops the records that it has
//	  below next, but can't be a resend   errSequenceReused
//	  beyond next, and next is 0          see refuseFirstBatch
//	  beyond next                         errSequenceGap
//
// A batch can't be a resend if it does not fit the producer's last batches that this node remembers.
// Its client then uses old sequences for new records, which the leader would confirm and drop.
//
// p.next is only a lower bound, so checkSequence asks the leader before it reports a gap. The leader
// returns the last publishing id, or 0. Because ids are sequences plus 1, that is the next sequence.
func (p *producer) checkSequence(sequence int32, count int) (first uint64, err error) {
	if p.key.id == noProducer {
		return p.next, nil
	}
	if tracking.WidenKafkaSequence(sequence, p.next) > p.next { // the batches between may have come through another connection
		leaderNext, err := p.leader.Sequence(p.name)
		if err != nil {
			p.failed.Store(true) // this leader may be gone, so the next batch looks for the present one
			return 0, err
		}
		p.next = max(p.next, leaderNext)
	}
	switch first = tracking.WidenKafkaSequence(sequence, p.next); {
	case first < p.next && p.recent.contradict(sequenceRange{first: first, end: first + uint64(count)}):
		return 0, errSequenceReused
	case first <= p.next:
		return first, nil
	case p.next == 0:
		return 0, p.refuseFirstBatch()
	}
	return 0, errSequenceGap
}

// earlierEpochsMax bounds the queries of refuseFirstBatch. Only a long outage raises an epoch further.
const earlierEpochsMax = 64

// refuseFirstBatch chooses the error for an epoch that begins above sequence 0. As on Kafka, it is a gap if the partition
// knows an earlier epoch. librdkafka ends for good at the wrong one.
func (p *producer) refuseFirstBatch() error {
	if p.key.epoch > earlierEpochsMax {
		return errSequenceGap
	}
	for epoch := p.key.epoch; epoch > 0; epoch-- {
		switch last, err := p.leader.Sequence(tracking.KafkaProducerName(p.key.id, epoch-1, p.key.topic, p.key.partition)); {
		case err != nil:
			p.failed.Store(true)
			return err
		case last > 0:
			return errSequenceGap
		}
	}
	return errUnknownProducer
}
