package vfs

const WatchBytesPerSecond = watchBytesPerSecond

func (s *Syncer) QueueCapacity() int { return cap(s.queue) }
