package goclient

import (
	"net/http"
	"reflect"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"

	"github.com/millrace/millrace/integration/harness"
)

// A manager is rabbit-hole, the library of Terraform's provider, logged in as guest.
type manager struct {
	*rabbithole.Client
	t *testing.T
}

func newManager(t *testing.T, address string) manager {
	c, err := rabbithole.NewClient(address, "guest", "guest")
	if err != nil {
		t.Fatal(err)
	}
	return manager{c, t}
}

// done checks the answer to a change.
func (m manager) done(res *http.Response, err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode >= 300 {
		m.t.Fatal(res.Request.URL.Path, res.Status)
	}
}

// The tests write these values. Numbers have the type that a decoder gives them.
var (
	shopSettings = rabbithole.VhostSettings{Description: "The shop", Tags: []string{"live", "eu"}, DefaultQueueType: "stream"}
	annTags      = rabbithole.UserTags{"policymaker", "impersonator", "management"}
	annMay       = rabbithole.Permissions{Configure: `^(?!amq\.).*`, Write: "^orders$"}
	ordersArgs   = map[string]any{"x-queue-type": "stream", "x-max-age": "30D", "x-max-length-bytes": 5e9, "x-owner": "billing"}
	week         = rabbithole.Policy{Vhost: "shop", Name: "week", Pattern: `^(?!tmp-).*`, ApplyTo: "streams", Priority: 3, Definition: map[string]any{"max-age": "7D"}}
	capped       = rabbithole.OperatorPolicy{Vhost: "shop", Name: "cap", Pattern: ".*", ApplyTo: "queues", Definition: map[string]any{"max-length-bytes": 1e9}}
)

func (m manager) write() {
	m.done(m.PutVhost("shop", shopSettings))
	m.done(m.PutVhostLimits("shop", rabbithole.VhostLimitsValues{"max-queues": 50}))
	m.done(m.PutUser("ann", rabbithole.UserSettings{Password: "a long password", Tags: annTags}))
	m.done(m.PutUserLimits("ann", rabbithole.UserLimitsValues{"max-connections": 3}))
	m.done(m.UpdatePermissionsIn("shop", "ann", annMay))
	m.done(m.PutPolicy("shop", "week", week))
	m.done(m.PutOperatorPolicy("shop", "cap", capped))
	m.done(m.DeclareQueue("shop", "orders", rabbithole.QueueSettings{Type: "stream", Durable: true, Arguments: ordersArgs}))
}

func (m manager) readBack() {
	m.t.Helper()
	for _, row := range []struct{ got, want any }{
		{settingsOf(must(m.GetVhost("shop"))), shopSettings},
		{must(m.GetVhostLimits("shop"))[0].Value, rabbithole.VhostLimitsValues{"max-queues": 50}},
		{must(m.GetUser("ann")).Tags, annTags},
		{must(m.GetUserLimits("ann"))[0].Value, rabbithole.UserLimitsValues{"max-connections": 3}},
		{must(m.GetPermissionsIn("shop", "ann")), rabbithole.PermissionInfo{User: "ann", Vhost: "shop", Configure: annMay.Configure, Write: annMay.Write}},
		{*must(m.GetPolicy("shop", "week")), week},
		{*must(m.GetOperatorPolicy("shop", "cap")), capped},
		{must(m.GetQueue("shop", "orders")).Arguments, ordersArgs},
	} {
		if !reflect.DeepEqual(row.got, row.want) {
			m.t.Errorf("read %+v, wrote %+v", row.got, row.want)
		}
	}
}

func settingsOf(v *rabbithole.VhostInfo) rabbithole.VhostSettings {
	return rabbithole.VhostSettings{Description: v.Description, Tags: v.Tags, DefaultQueueType: v.DefaultQueueType, Tracing: v.Tracing}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestRabbitHole_readsBackWhatItWrote(t *testing.T) {
	n := harness.Start(t)
	m := newManager(t, n.Management)
	m.write()
	m.readBack()
	n.Run(t, "stream", "retention", "orders", "--vhost", "shop", "--set", "max-age=14d", "--set", "max-bytes=none").Want(0)
	m.readBack()
	m.write() // a second apply
	m.readBack()
	m.done(m.DeletePolicy("shop", "week"))
	m.done(m.DeleteOperatorPolicy("shop", "cap"))
	if left := len(must(m.ListPolicies())) + len(must(m.ListOperatorPolicies())); left > 0 {
		t.Errorf("%d policies are left", left)
	}
}
