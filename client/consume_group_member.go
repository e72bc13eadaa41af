package client

import (
	"crypto/rand"
	"strconv"
	"time"

	"github.com/millrace/millrace/wire"
)

// A member tells the broker which consuming call a stream's subscriptions belong to. The zero value tells nothing.
type member struct {
	id    string
	joins uint64
}

// newMember returns a member that sorts after those that started earlier. Each partition gets a copy.
func newMember() member {
	return member{id: time.Now().UTC().Format("20060102T150405.000000Z-") + rand.Text()}
}

// join adds the properties of the next subscription, which replaces the previous one.
func (m *member) join(properties map[string]string) {
	if m.id != "" {
		m.joins++
		properties[wire.PropertyMember] = m.id
		properties[wire.PropertyMemberJoins] = strconv.FormatUint(m.joins, 10)
	}
}
