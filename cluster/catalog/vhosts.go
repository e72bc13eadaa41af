package catalog

import (
	"slices"
	"strings"
)

// Bounds of the texts that describe virtual hosts and users.
const (
	descriptionBytesMax = 1 << 10
	tagsMax             = 32
)

// Metadata is what RabbitMQ's tools can say about a virtual host.
type Metadata struct {
	Description string   `json:"description,omitempty"`
	Tags        []string `json:"tags,omitempty"`
	// DefaultQueueType is the type of a queue that is declared over HTTP without one.
	DefaultQueueType string `json:"default-queue-type,omitempty"`
	// Protected refuses the deletion of the virtual host.
	Protected bool `json:"protected,omitempty"`
	// Tracing has no effect.
	Tracing bool `json:"tracing,omitempty"`
}

// MetadataChange changes the fields of Metadata that are not nil.
type MetadataChange struct {
	Description      *string   `json:"description,omitempty"`
	Tags             *[]string `json:"tags,omitempty"`
	DefaultQueueType *string   `json:"default-queue-type,omitempty"`
	Protected        *bool     `json:"protected,omitempty"`
	Tracing          *bool     `json:"tracing,omitempty"`
}

// Changes reports whether m would differ afterwards.
func (c MetadataChange) Changes(m Metadata) bool {
	n := c.in(m)
	return n.Description != m.Description || !slices.Equal(n.Tags, m.Tags) || n.DefaultQueueType != m.DefaultQueueType ||
		n.Protected != m.Protected || n.Tracing != m.Tracing
}

func (c MetadataChange) in(m Metadata) Metadata {
	assign(&m.Description, c.Description)
	assign(&m.Tags, c.Tags)
	assign(&m.DefaultQueueType, c.DefaultQueueType)
	assign(&m.Protected, c.Protected)
	assign(&m.Tracing, c.Tracing)
	if len(m.Tags) == 0 {
		m.Tags = nil // nil, to equal a state that is restored from a snapshot
	}
	return m
}

func assign[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

// Check returns an ErrBadArgument if a value is not allowed.
func (c MetadataChange) Check() error {
	m := c.in(Metadata{})
	switch types := []string{"classic", "quorum", "stream"}; {
	case len(m.Description) > descriptionBytesMax:
		return refuse(ErrBadArgument, "the description has %d bytes, but at most %d are allowed", len(m.Description), descriptionBytesMax)
	case m.DefaultQueueType != "" && !slices.Contains(types, m.DefaultQueueType):
		return refuse(ErrBadArgument, "the default queue type is %q, but must be one of %s", m.DefaultQueueType, strings.Join(types, ", "))
	}
	if r := checkTags(m.Tags); r != nil {
		return r
	}
	return nil
}

func checkTags(tags []string) *Refusal {
	if len(tags) > tagsMax {
		return refuse(ErrBadArgument, "there are %d tags, but at most %d are allowed", len(tags), tagsMax)
	}
	for _, tag := range tags {
		if r := checkName("tag", tag); r != nil {
			return r
		}
	}
	return nil
}

// UpdateVHostMetadata changes the Metadata of a virtual host.
type UpdateVHostMetadata struct {
	Name   string         `json:"name"`
	Change MetadataChange `json:"change"`
}

func (*UpdateVHostMetadata) kind() string { return "vhost.describe" }

func (c *UpdateVHostMetadata) apply(e *edit) []Outcome {
	before, ok := e.vhosts.get(c.Name)
	if !ok {
		return singleResult(refuse(ErrVHostMissing, "%q", c.Name))
	}
	if err := c.Change.Check(); err != nil {
		return singleResult(refusalOf(err))
	}
	after := *before
	after.Metadata = c.Change.in(before.Metadata)
	e.vhosts = e.vhosts.put(c.Name, &after)
	e.accessChanged()
	return singleResult(nil)
}
