package definitions

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/cluster/catalog"
)

// VHost is a virtual host.
type VHost struct {
	Name string `json:"name"`
	Details
}

// Details describe a virtual host. RabbitMQ writes some of them both here and in Metadata.
type Details struct {
	Description      json.RawMessage `json:"description,omitempty"`
	Tags             json.RawMessage `json:"tags,omitempty"`
	DefaultQueueType json.RawMessage `json:"default_queue_type,omitempty"`
	Protected        json.RawMessage `json:"protected_from_deletion,omitempty"`
	Tracing          json.RawMessage `json:"tracing,omitempty"`
	Metadata         Values          `json:"metadata,omitempty"`
	Limits           json.RawMessage `json:"limits,omitempty"`
}

// noQueueType is RabbitMQ's word for a virtual host without a default queue type.
const noQueueType = "undefined"

// Change returns the change that gives a virtual host the details which are present.
func (d *Details) Change() (c catalog.MetadataChange) {
	given := func(key string, outside json.RawMessage) json.RawMessage {
		for _, value := range []json.RawMessage{d.Metadata[key], outside} {
			if isGiven(value) {
				return value
			}
		}
		return nil
	}
	if value := given("description", d.Description); value != nil {
		c.Description = new(declare.Text(value))
	}
	if value := given("tags", d.Tags); value != nil {
		c.Tags = new(tagsOf(value))
	}
	if value := given("default_queue_type", d.DefaultQueueType); value != nil {
		c.DefaultQueueType = new(strings.TrimPrefix(declare.Text(value), noQueueType))
	}
	if value := given("protected_from_deletion", d.Protected); value != nil {
		c.Protected = new(isTrue(declare.Text(value)))
	}
	if value := given("tracing", d.Tracing); value != nil {
		c.Tracing = new(isTrue(declare.Text(value)))
	}
	return c
}

// MetadataOf describes all metadata of a virtual host.
func MetadataOf(m catalog.Metadata) Values {
	return Values{
		"description": encode(m.Description), "tags": encode(append([]string{}, m.Tags...)), "tracing": encode(m.Tracing),
		"default_queue_type": encode(cmp.Or(m.DefaultQueueType, noQueueType)), "protected_from_deletion": encode(m.Protected),
	}
}

// detailsOf describes the metadata that differs from that of a new virtual host.
func detailsOf(v *catalog.VHost) Details {
	values := MetadataOf(v.Metadata)
	blank := MetadataOf(catalog.Metadata{})
	maps.DeleteFunc(values, func(key string, value json.RawMessage) bool { return slices.Equal(value, blank[key]) })
	return Details{Metadata: values}
}

func isGiven(value json.RawMessage) bool { return len(value) > 0 && string(value) != "null" }

// tagsOf reads a list, or one string with commas. The result is never nil.
func tagsOf(value json.RawMessage) []string {
	var given []string
	if json.Unmarshal(value, &given) != nil {
		given = strings.Split(declare.Text(value), ",")
	}
	tags := []string{}
	for _, tag := range given {
		tag = strings.TrimSpace(tag)
		if tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

// ownVHost returns the virtual host that the export of a single one describes at its top.
func (p *Plan) ownVHost(f *File) (v VHost, ok bool) {
	describes := f.Original != "" || isGiven(f.Limits) || isGiven(f.DefaultQueueType) || len(f.Metadata) > 0
	return VHost{p.entry("", "", "").VHost, f.Details}, describes && len(f.VHosts) == 0
}

func (p *Plan) vhost(e Entry, v *VHost) {
	create := &catalog.CreateVHost{Name: v.Name}
	if p.options.AccessOnly {
		create.Owner = p.options.User
	}
	_, exists := p.state.VHost(v.Name)
	if !p.change(e, outcomeOf(exists, true), create) {
		return
	}
	now, _ := p.state.VHost(v.Name)
	if change := v.Change(); change.Changes(now.Metadata) && !(exists && p.options.AccessOnly) {
		p.change(Entry{Kind: "virtual host setting", Name: v.Name}, outcomeOf(exists, false), &catalog.UpdateVHostMetadata{Name: v.Name, Change: change})
	}
	p.vhostLimits(v.Name, v.Limits)
}
