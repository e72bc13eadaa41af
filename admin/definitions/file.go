package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
)

// BytesMax bounds a file that is sent to a node. It is enough for the 100,000 streams
// that a cluster may have, each with a binding.
const BytesMax = 64 << 20

// RabbitVersion is the release of RabbitMQ that tools are told. They choose features by it.
const RabbitVersion = "4.3.0"

// File is a definitions file. The management API uses the same entries in its calls.
type File struct {
	Version          string             `json:"rabbit_version,omitempty"`
	VHosts           []VHost            `json:"vhosts,omitzero"`
	Users            []User             `json:"users,omitzero"`
	Permissions      []admin.Permission `json:"permissions,omitzero"`
	TopicPermissions []TopicPermission  `json:"topic_permissions,omitzero"`
	GlobalParameters []Parameter        `json:"global_parameters,omitzero"`
	Parameters       []Parameter        `json:"parameters"`
	Policies         []Policy           `json:"policies"`
	Queues           []Queue            `json:"queues"`
	Exchanges        []Exchange         `json:"exchanges"`
	Bindings         []Binding          `json:"bindings"`

	// The export of a single virtual host names and describes it at the top.
	Original string `json:"original_vhost_name,omitempty"`
	Details

	unknown []string // top-level keys
}

var (
	sections = strings.Fields("vhosts users permissions topic_permissions global_parameters parameters policies queues exchanges bindings")
	// headers describe the export, or its single virtual host.
	headers = strings.Fields(`rabbit_version rabbitmq_version product_name product_version rabbitmq_definition_format
		original_cluster_name original_vhost_name explanation description metadata tags limits default_queue_type protected_from_deletion tracing`)
)

// Parse reads a file in UTF-8. Its error begins with the line that is wrong, unless the file is empty.
func Parse(text []byte) (*File, error) {
	if err := usertext.CheckJSON(text); err != nil {
		return nil, err
	}
	var f File
	var top Values
	if err := cmp.Or(json.Unmarshal(text, &f), json.Unmarshal(text, &top)); err != nil {
		var offset int64
		if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			offset = kind.Offset
		} else if value, ok := errors.AsType[notAnObject](err); ok {
			offset = value.offsetIn(text)
		}
		return nil, fmt.Errorf("line %d: this is not a definitions file: %w", usertext.Line(text, max(int(offset)-1, 0)), usertext.ExplainJSON(err))
	}
	for _, key := range top.Keys() {
		empty := slices.Contains([]string{"", "[]", "{}"}, top.Text(key))
		if !empty && !isSection(key) && !slices.Contains(headers, key) {
			f.unknown = append(f.unknown, key)
		}
	}
	return &f, nil
}

// ParseSaved is Parse for a file that a user has saved. It refuses JSON without any section of
// definitions, such as the answer to a failed download.
func ParseSaved(text []byte) (*File, error) {
	f, err := Parse(text)
	if err != nil {
		return nil, err
	}
	var top Values
	if err := json.Unmarshal(text, &top); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(top.Keys(), isSection) {
		return f, nil
	}
	// The management port answers with error and reason, and the HTTP API with code and message.
	if code := cmp.Or(top.Text("error"), top.Text("code")); code != "" {
		answer := strings.TrimSuffix(code+": "+cmp.Or(top.Text("reason"), top.Text("message")), ": ")
		return nil, fmt.Errorf("line 1: this is a server's error answer, not a definitions file: %.200q", answer)
	}
	return nil, errors.New(`line 1: this is not a definitions file: it has no section such as "users" or "queues"`)
}

// HasKey reports whether the file has a value under a top-level key that definitions don't have.
func (f *File) HasKey(key string) bool {
	return slices.ContainsFunc(f.unknown, func(other string) bool { return strings.EqualFold(other, key) })
}

func isSection(key string) bool { return slices.Contains(sections, strings.ToLower(key)) }

// User is a user with a password, the hash of one, or neither.
type User struct {
	Name string `json:"name"`
	admin.Secret
	Keys []ScramKeys `json:"millrace_scram,omitempty"`
	// Tags is a list, or one string with commas.
	Tags   json.RawMessage `json:"tags"`
	Limits json.RawMessage `json:"limits,omitempty"`
}

// HasTags reports whether the entry says which tags the user has, even if it says none.
func (u *User) HasTags() bool { return isGiven(u.Tags) }

// TagList returns the user's tags in their order. It is never nil.
func (u *User) TagList() []string { return tagsOf(u.Tags) }

// Parameter holds limits, an operator policy, or the settings of a plugin.
type Parameter struct {
	VHost     string          `json:"vhost,omitempty"`
	Component string          `json:"component"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
}

// Resource is what queues and exchanges have in common.
type Resource struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost,omitempty"`
	Type       string `json:"type"`
	Durable    any    `json:"durable"` // tools send flags as booleans or as strings
	AutoDelete any    `json:"auto_delete"`
	Arguments  Values `json:"arguments"`
}

func isTrue(flag any) bool { return flag == true || flag == "true" }

// Queue is a queue of any type.
type Queue struct {
	Resource
	// Retention holds the limits that were set on a stream after its creation. Null lifts a limit.
	Retention Values `json:"millrace_retention,omitempty"`
	// KafkaConfigs are the configs of the topic to which the stream belongs. An empty object differs from none.
	KafkaConfigs Values `json:"millrace_kafka_configs,omitzero"`
	// ConfigsFirst means that a limit in KafkaConfigs beats a policy. In release 0.10 the policy wins.
	ConfigsFirst bool `json:"millrace_configs_first,omitempty"`
	// Cleaned means that the stream is compact, and keeps only the last record of each key. On release 0.10 it keeps all.
	Cleaned bool `json:"millrace_cleaned,omitempty"`
	// FromKafka is only in the exports of release 0.10. It marks the limits that Retention repeats from KafkaConfigs.
	FromKafka Values `json:"millrace_retention_from_kafka,omitempty"`
	// CompressionCounts says whether the argument x-compression.type has an effect. One that was declared on release 0.9
	// has none. Exports since 0.10 have the field for each stream with that argument.
	CompressionCounts *bool `json:"millrace_compression_counts,omitempty"`
	// DefaultCompression is the compression.type that a topic has by default, or that a copy has got from its original.
	DefaultCompression string `json:"millrace_copied_compression,omitempty"`
	// CompressionAsKafka is catalog.Stream.CompressionAsKafka.
	CompressionAsKafka bool `json:"millrace_compression_as_kafka,omitempty"`
}

// Settings returns what a stream has besides its declaration: the limits that were set on it, and its Kafka configs.
func (q *Queue) Settings() (catalog.RetentionChange, catalog.KafkaConfigs, error) {
	if others := slices.DeleteFunc(q.Retention.Keys(), isRetention); len(others) > 0 {
		err := fmt.Errorf("millrace_retention holds %q, but the retention settings are max-age and max-length-bytes", others)
		return catalog.RetentionChange{}, catalog.KafkaConfigs{}, err
	}
	if q.DefaultCompression != "" {
		if err := catalog.CheckCompression(q.DefaultCompression); err != nil {
			return catalog.RetentionChange{}, catalog.KafkaConfigs{}, fmt.Errorf("millrace_copied_compression: %w", err)
		}
	}
	return catalog.ParseExported(q.Retention.texts(), q.FromKafka.texts(), q.KafkaConfigs.texts())
}

// Stream returns the stream that an exported entry defines, with the preset of its policy.
func (q *Queue) Stream(policies catalog.Policies) (*catalog.Stream, error) {
	arguments, unused, errArguments := q.Declaration().SplitArguments()
	arguments, errUnused := arguments.WithOthers(unused)
	arguments = policies.Preset(q.Name, q.AsExported(arguments))
	changed, kafka, errChanged := q.Settings()
	stream := catalog.Stream{VHost: q.VHost, Name: q.Name, Arguments: arguments, Kafka: kafka, ConfigsFirst: q.ConfigsFirst, DefaultCompression: q.DefaultCompression}
	stream.CompressionAsKafka = q.CompressionAsKafka
	stream.Cleaning = q.Cleaned && stream.IsCompact()
	return stream.With(changed), cmp.Or(errArguments, errUnused, errChanged)
}

// AsExported gives the entry's arguments the effect that they had in the cluster that exported it. RabbitMQ and release
// 0.9 write no CompressionCounts, and ignore the argument.
func (q *Queue) AsExported(a catalog.Arguments) catalog.Arguments {
	if q.CompressionCounts != nil && *q.CompressionCounts {
		return a
	}
	return a.WithIdleCompression()
}

// isDurable takes a missing flag for true.
func (r *Resource) isDurable() bool { return r.Durable == nil || isTrue(r.Durable) }

// Declaration returns the entry as a client would declare it.
func (q *Queue) Declaration() declare.Queue {
	return declare.Queue{Name: q.Name, Type: q.Type, Durable: q.isDurable(), AutoDelete: isTrue(q.AutoDelete), Arguments: q.Arguments}
}

// Exchange is an exchange of any type.
type Exchange struct {
	Resource
	Internal any `json:"internal"`
}

// Declaration returns the entry as a client would declare it.
func (x *Exchange) Declaration() declare.Exchange {
	return declare.Exchange{
		Name: x.Name, Type: x.Type, Durable: x.isDurable(), AutoDelete: isTrue(x.AutoDelete), Internal: isTrue(x.Internal), Arguments: x.Arguments,
	}
}

// IsSuperStream reports whether stream clients would see the exchange.
func (x *Exchange) IsSuperStream() bool {
	return (&catalog.Exchange{Name: x.Name, Traits: x.Declaration().Traits()}).IsSuperStream()
}

// Binding routes from an exchange to a queue or to another exchange.
type Binding struct {
	Source          string `json:"source"`
	VHost           string `json:"vhost,omitempty"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	RoutingKey      string `json:"routing_key"`
	Arguments       Values `json:"arguments"`
}

// The values of Binding.DestinationType.
const (
	ToQueue    = "queue"
	ToExchange = "exchange"
)

// Declaration returns the entry as a client would declare it.
func (b *Binding) Declaration() declare.Binding {
	return declare.Binding{Source: b.Source, Destination: b.Destination, ToExchange: b.DestinationType == ToExchange, Key: b.RoutingKey, Arguments: b.Arguments}
}

// Values is a JSON object whose members stay encoded, so large numbers stay exact.
type Values map[string]json.RawMessage

// UnmarshalJSON also accepts a list of pairs, which rabbitmqctl writes for some objects.
func (v *Values) UnmarshalJSON(text []byte) error {
	if len(text) == 0 || json.Unmarshal(text, (*map[string]json.RawMessage)(v)) == nil {
		return nil
	}
	var pairs [][2]json.RawMessage
	if json.Unmarshal(text, &pairs) != nil {
		return notAnObject(text)
	}
	*v = Values{}
	for _, pair := range pairs {
		(*v)[declare.Text(pair[0])] = pair[1]
	}
	return nil
}

// notAnObject is a JSON value that stands where Values belong.
type notAnObject string

func (n notAnObject) Error() string { return fmt.Sprintf("%.40q must be an object", string(n)) }

// offsetIn searches for the value, because the decoder gives no position for the errors
// of UnmarshalJSON.
func (n notAnObject) offsetIn(text []byte) int64 {
	for _, key := range regexp.MustCompile(`"(arguments|definition|metadata|millrace_retention|millrace_retention_from_kafka|millrace_kafka_configs)"\s*:\s*`).FindAllIndex(text, -1) {
		if bytes.HasPrefix(text[key[1]:], []byte(n)) {
			return int64(key[1])
		}
	}
	return 0
}

// Keys returns the members' names, sorted.
func (v Values) Keys() []string { return slices.Sorted(maps.Keys(v)) }

// Text returns a string without its quotes, another value as written, and "" for null
// or a missing member.
func (v Values) Text(key string) string { return declare.Text(v[key]) }

// texts returns the members as Text does. It returns nil for nil.
func (v Values) texts() map[string]string {
	if v == nil {
		return nil
	}
	texts := map[string]string{}
	for key := range v {
		texts[key] = v.Text(key)
	}
	return texts
}

// valuesOf reverses texts.
func valuesOf(texts map[string]string) Values {
	if texts == nil {
		return nil
	}
	values := Values{}
	for key, text := range texts {
		values[key] = encode(text)
	}
	return values
}
