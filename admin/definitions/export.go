package definitions

import (
	"encoding/json"
	"maps"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/cluster/catalog"
)

// Export returns the definitions of the whole cluster, with the hashes of passwords.
func Export(view *catalog.State) *File {
	f := ExportWithoutStreams(view)
	for v := range view.VHosts() {
		f.addStreams(view, v)
	}
	return f
}

// ExportWithoutStreams is Export without its most expensive part.
func ExportWithoutStreams(view *catalog.State) *File {
	f := emptyFile()
	f.VHosts = []VHost{}
	f.Permissions = []admin.Permission{}
	f.TopicPermissions = []TopicPermission{}
	f.GlobalParameters = []Parameter{}
	for v := range view.VHosts() {
		f.VHosts = append(f.VHosts, VHost{v.Name, detailsOf(v)})
		f.addContents(view, v)
	}
	for u := range view.Users() {
		f.Users = append(f.Users, UserOf(u))
	}
	for p := range view.Permissions() {
		f.Permissions = append(f.Permissions, PermissionOf(p))
	}
	for p := range view.TopicPermissions() {
		f.TopicPermissions = append(f.TopicPermissions, TopicPermissionOf(p))
	}
	return f
}

// ExportVHost returns the streams, exchanges, policies and limits of one virtual host.
func ExportVHost(view *catalog.State, v *catalog.VHost) *File {
	f := emptyFile()
	f.Original = v.Name
	f.Details = detailsOf(v)
	f.addContents(view, v)
	f.addStreams(view, v)
	return f
}

func emptyFile() *File {
	return &File{
		Version: RabbitVersion, Parameters: []Parameter{}, Policies: []Policy{},
		Queues: []Queue{}, Exchanges: []Exchange{}, Bindings: []Binding{},
	}
}

func (f *File) addStreams(view *catalog.State, v *catalog.VHost) {
	for stream := range view.StreamsOf(v.Name) {
		f.Queues = append(f.Queues, QueueOf(stream))
	}
}

func (f *File) addContents(view *catalog.State, v *catalog.VHost) {
	if len(v.Limits) > 0 {
		f.Parameters = append(f.Parameters, Parameter{v.Name, "vhost-limits", "limits", encode(admin.LimitsOf(v.Limits))})
	}
	for _, policy := range v.Policies {
		f.AddPolicy(admin.PolicyOf(v.Name, policy))
		if policy.SetsCompression { // so it is no operator policy
			f.Policies[len(f.Policies)-1].CompressionCounts = true
		}
	}
	for x := range view.ExchangesOf(v.Name) {
		if !x.BuiltIn() {
			f.Exchanges = append(f.Exchanges, ExchangeOf(x))
		}
		f.Bindings = append(f.Bindings, BindingsOf(x)...)
	}
}

// ownAlgorithm marks a hash that Millrace made. RabbitMQ can't check such a hash.
const ownAlgorithm = "millrace_argon2id"

// UserOf describes a user. A hash that came from RabbitMQ gets its original form back.
func UserOf(u *catalog.User) User {
	stored, keys := exportKeys(u.Credentials())
	secret := admin.Secret{Hash: stored, Algorithm: ownAlgorithm}
	if rest, ok := strings.CutPrefix(stored, "$rabbit-"); ok {
		digest, hash, _ := strings.Cut(rest, "$")
		secret = admin.Secret{Hash: hash, Algorithm: "rabbit_password_hashing_" + digest}
	}
	return User{Name: u.Name, Secret: secret, Keys: keys, Tags: encode(append([]string{}, u.Tags...)), Limits: encode(admin.LimitsOf(u.Limits))}
}

// PermissionOf describes a permission with its patterns as they were written.
func PermissionOf(p *catalog.Permission) admin.Permission {
	written := p.AsWritten()
	return admin.Permission{User: p.User, VHost: p.VHost, Configure: written.Configure, Write: written.Write, Read: written.Read, Groups: p.Groups}
}

// QueueOf describes a stream. Its arguments stay as they were declared, because tools such as
// Terraform delete a queue whose arguments have changed, and declare it again.
func QueueOf(s *catalog.Stream) Queue {
	q := Queue{
		Resource:  Resource{s.Name, s.VHost, "stream", true, false, queueArguments(s.AsDeclared())},
		Retention: changeValues(s.Setting()), KafkaConfigs: valuesOf(s.Kafka.Map()), DefaultCompression: s.DefaultCompression,
		CompressionAsKafka: s.CompressionAsKafka, Cleaned: s.Cleaned(),
	}
	q.ConfigsFirst = s.ConfigsFirst && q.KafkaConfigs != nil
	if q.Arguments["x-"+catalog.KeyCompression] != nil {
		q.CompressionCounts = new(s.Arguments.Compression != "")
	}
	return q
}

// changeValues returns those of LimitValues that a change sets.
func changeValues(change catalog.RetentionChange) Values {
	values := LimitValues(change.In(catalog.Arguments{}))
	set := change.Map()
	maps.DeleteFunc(values, func(key string, _ json.RawMessage) bool { _, ok := set[key]; return !ok })
	return values
}

// LimitValues returns both retention limits by the keys of policies. Null is no limit.
func LimitValues(a catalog.Arguments) Values {
	values := Values{"max-length-bytes": encode(a.MaxLengthBytes), "max-age": encode(nil)}
	if a.MaxAge != "" {
		values["max-age"] = encode(a.MaxAge)
	}
	return values
}

func queueArguments(a catalog.Arguments) Values {
	values := Values{}
	maps.Copy(values, a.OtherValues())
	values["x-queue-type"] = encode("stream")
	for key, text := range a.Map() {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			values["x-"+key] = encode(n)
		} else {
			values["x-"+key] = encode(text)
		}
	}
	return values
}

// ExchangeOf describes an exchange or a super stream.
func ExchangeOf(x *catalog.Exchange) Exchange {
	d := declare.ExchangeOf(x)
	return Exchange{Resource{x.Name, x.VHost, d.Type, d.Durable, d.AutoDelete, d.Arguments}, d.Internal}
}

// BindingsOf describes the partitions of a super stream in order, and then all other bindings.
func BindingsOf(x *catalog.Exchange) []Binding {
	list := make([]Binding, 0, x.BindingCount())
	for i, p := range x.Partitions {
		list = append(list, Binding{x.Name, x.VHost, p.Stream, ToQueue, p.Key, Values{declare.PartitionOrder: encode(x.Order(i))}})
	}
	for _, b := range x.Bindings {
		kind := ToQueue
		if b.ToExchange {
			kind = ToExchange
		}
		list = append(list, Binding{x.Name, x.VHost, b.To, kind, b.Key, Values{}})
	}
	return list
}

func encode(value any) json.RawMessage {
	text, _ := json.Marshal(value) // strings, integers and collections of them always encode
	return text
}
