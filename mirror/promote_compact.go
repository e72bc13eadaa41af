package mirror

// Connect's sources and Kafka Streams note in compact topics what they have written to other topics. A forced promotion
// rewinds stored offsets, but not those notes. Nor does it cut all mirrors where the slowest one ends, because every application
// would lose confirmed messages. It names the compact topics that may be ahead instead.

// isCompactAhead reports whether the mirror is a compact topic's, and other mirrors may lack what came before its last record.
func (w *worker) isCompactAhead() bool {
	p := w.seen()
	return w.current().IsCompact() && p.mayBeAhead()
}

// isChainedCompact reports whether the mirror copies another standby's mirror of a compact topic. A watermark then only
// tells that this cluster has all that the other standby has, whose own mirrors may lag.
func (w *worker) isChainedCompact() bool {
	s := w.current()
	f := w.parts.Cluster.View().FeedOf(s)
	return s.IsCompact() && f != nil && f.Site != "" && s.Mirror.Home != "" && s.Mirror.Home != f.Site
}

// takeWatermark keeps the last one from before a failure. A watermark passes over the streams that the source lacks, so
// it would jump to the present when a lost source returns empty.
func (p *progress) takeWatermark(mark watermark) {
	if p.failure == nil {
		p.others = mark
	}
}

// mayBeAhead compares two times of this node's clock: the source had each copied record before it arrived, and the other
// mirrors have all that the source had at the watermark. An earlier worker's records arrived before this one started.
func (p *progress) mayBeAhead() bool {
	return p.others.partial || p.others.at.Before(latest(p.started, p.copiedAt))
}
