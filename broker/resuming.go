package broker

// Resuming is a consumer that catalog.ResumeTag has named. Two equal ones share a stored offset.
type Resuming struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	User   string `json:"user"`
}

// resumingMax bounds the list, because it is part of each health report between nodes.
const resumingMax = 1000

// Resuming lists those consumers in no order. It never waits for the disk.
func (b *Broker) Resuming() (list []Resuming) {
	b.resuming.Range(func(_, consumer any) bool {
		list = append(list, consumer.(Resuming))
		return len(list) < resumingMax
	})
	return list
}
