package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/Masterminds/sprig/v3"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"sigs.k8s.io/yaml"
)

// These tests run the chart's templates without Helm, which takes too long to build for every
// change. TestChart_sameWithoutHelm compares the two.

type object = map[string]any

// An installation is the input of the templates.
type installation struct {
	release  string            // the default is millrace
	defaults string            // the default is the chart's values.yaml
	values   string            // in YAML
	cluster  map[string][]byte // what lookup finds, by "Kind/name"
}

func parse(t *testing.T, text string) object {
	parsed := object{}
	check(t, yaml.Unmarshal([]byte(text), &parsed))
	return parsed
}

func overlay(base, over object) object {
	for key, value := range over {
		inner, isObject := value.(object)
		if old, has := base[key].(object); isObject && has {
			value = overlay(old, inner)
		}
		base[key] = value
	}
	return base
}

// run returns the output of the templates that match a pattern.
func (in installation) run(t *testing.T, pattern string) (string, error) {
	const dir = "helm/millrace/"
	chart := template.New("chart").Option("missingkey=zero").Funcs(sprig.TxtFuncMap())
	include := func(name string, data any) (string, error) {
		var out strings.Builder
		err := chart.ExecuteTemplate(&out, name, data)
		return out.String(), err
	}
	_, err := chart.Funcs(template.FuncMap{
		"include":  include,
		"fromYaml": func(text string) object { return parse(t, text) },
		"lookup":   func(_, kind, _, name string) object { return parse(t, string(in.cluster[kind+"/"+name])) },
		"required": func(why string, value any) (any, error) {
			if value == nil || value == "" {
				return nil, errors.New(why)
			}
			return value, nil
		},
	}).ParseGlob(dir + "templates/*")
	check(t, err)
	values := parse(t, read(t, cmp.Or(in.defaults, dir+"values.yaml")))
	values = overlay(overlay(values, parse(t, "{image: {repository: localhost/millrace}, clusterSecret: cluster}")), parse(t, in.values))
	top := object{
		"Values": values, "Chart": object{"AppVersion": versionMark},
		"Release": object{"Revision": 3, "Name": cmp.Or(in.release, "millrace"), "Namespace": "shop", "Service": "Helm"},
	}
	files, _ := filepath.Glob(dir + "templates/" + pattern)
	var all []string
	for _, file := range files {
		text, err := include(filepath.Base(file), top)
		if err != nil {
			return "", err
		}
		all = append(all, text)
	}
	return strings.Join(all, "\n---\n"), nil
}

func (in installation) objects(t *testing.T) map[string][]byte {
	manifest, err := in.run(t, "*.yaml")
	check(t, err)
	return objectsIn(t, manifest)
}

// field returns a part of an object as JSON.
func field(t *testing.T, text []byte, path ...string) string {
	var at any = parse(t, string(text))
	for _, key := range path {
		at = at.(object)[key]
	}
	encoded, err := json.Marshal(at)
	check(t, err)
	return string(encoded)
}

func TestTemplates_services(t *testing.T) {
	plain, managed := installation{}.objects(t), installation{values: "management: {enabled: true}"}.objects(t)
	contains(t, string(plain["Service/millrace"]), `"sessionAffinity":"None"`, "5552", "7080")
	contains(t, string(plain["Service/millrace-http"]), `"sessionAffinity":"ClientIP"`, "7080")
	contains(t, string(plain["StatefulSet/millrace"]), ",millrace-http.shop.svc,") // the console accepts the name
	for _, name := range []string{"Service/millrace", "Service/millrace-http", "NetworkPolicy/millrace", "StatefulSet/millrace"} {
		if strings.Contains(string(plain[name]), "15672") || !strings.Contains(string(managed[name]), "15672") {
			t.Errorf("%s must have the management port only if it is enabled", name)
		}
	}
}

func TestTemplates_managementOverTLS(t *testing.T) {
	for values, want := range map[string][2]bool{
		"{management: {enabled: true}, tlsSecret: tls}": {true, false}, "{management: {tls: true}, tlsSecret: tls}": {false, true},
	} {
		objects := installation{values: values}.objects(t)
		for _, name := range []string{"Service/millrace", "Service/millrace-http", "NetworkPolicy/millrace", "StatefulSet/millrace"} {
			if got := [2]bool{strings.Contains(string(objects[name]), "15672"), strings.Contains(string(objects[name]), "15671")}; got != want {
				t.Errorf("%s: %s has the plain port and the TLS port: %v", values, name, got)
			}
		}
		if got := strings.Contains(string(objects["StatefulSet/millrace"]), "MILLRACE_MANAGEMENT__TLS__ADDR"); got != want[1] {
			t.Errorf("%s: the nodes get the setting: %v", values, got)
		}
	}
}

func TestTemplates_amqp(t *testing.T) {
	for values, want := range map[string][2]bool{
		"tlsSecret: tls": {false, false}, "amqp: {enabled: true}": {true, false}, "{amqp: {enabled: true}, tlsSecret: tls}": {true, true},
	} {
		objects := installation{values: values}.objects(t)
		for _, name := range []string{"Service/millrace", "Service/millrace-nodes", "NetworkPolicy/millrace", "StatefulSet/millrace"} {
			if text := string(objects[name]); [2]bool{strings.Contains(text, "5672"), strings.Contains(text, "5671")} != want {
				t.Errorf("with %s, %s has other AMQP ports than %v", values, name, want)
			}
		}
	}
}

func TestTemplates_kafka(t *testing.T) {
	inside := []string{"Service/millrace", "Service/millrace-nodes", "NetworkPolicy/millrace", "StatefulSet/millrace"}
	for values, want := range map[string][2]bool{
		"tlsSecret: tls": {false, false}, "kafka: {enabled: true}": {true, false}, "kafka: {enabled: true}\ntlsSecret: tls": {true, true},
	} {
		for service, external := range map[string]string{
			"Service/millrace-2":        "\nexternal: {enabled: true, host: '{{.NodeName}}.example.com'}",
			"Service/millrace-external": "\nexternal: {enabled: true, shared: true, host: example.com}",
		} {
			objects := installation{values: values + external}.objects(t)
			for _, name := range append(inside, service) {
				if text := field(t, objects[name], "spec"); [2]bool{strings.Contains(text, `ort":9092`), strings.Contains(text, `ort":9093`)} != want {
					t.Errorf("with %s, %s has other Kafka ports than %v", values, name, want)
				}
			}
			pods := string(objects["StatefulSet/millrace"])
			if [2]bool{strings.Contains(pods, `KAFKA__ADDR","value":":9092"`), strings.Contains(pods, `KAFKA__TLS__ADDR","value":":9093"`)} != want {
				t.Errorf("with %s, the nodes listen on other Kafka ports than %v", values, want)
			}
		}
	}
}

func TestTemplates_kafkaInTheNotes(t *testing.T) {
	notes := func(values string) string {
		text, err := installation{values: values}.run(t, "NOTES.txt")
		check(t, err)
		return text
	}
	const secure = "kafka: {enabled: true}\ntlsSecret: tls\n"
	contains(t, notes("kafka: {enabled: true}"), "millrace.shop.svc.cluster.local:9092")
	contains(t, notes(secure), "9093", "cover that name and *.millrace-nodes.shop.svc.cluster.local.")
	contains(t, notes(secure+"external: {enabled: true, host: '{{ .NodeName }}.example.com'}"), "connect to millrace-0.example.com:9092", "cover each pod's name")
	contains(t, notes(secure+"external: {enabled: true, shared: true, host: example.com}"), "connect to example.com:9092", "cover that name.")
	if off := notes("tlsSecret: tls"); strings.Contains(off, "Kafka") {
		t.Errorf("the port is off:\n%s", off)
	}
}

func TestTemplates_bucket(t *testing.T) {
	pods := func(values string) string {
		return string(installation{values: values}.objects(t)["StatefulSet/millrace"])
	}
	contains(t, pods("{bucket: {url: 's3://backups/prod', useRole: true}, serviceAccountName: saver}"), `"serviceAccountName":"saver"`,
		`{"name":"MILLRACE_BUCKET__URL","value":"s3://backups/prod"}`, `{"name":"MILLRACE_BUCKET__CREDENTIALS","value":"role"}`)
	contains(t, pods("bucket: {url: 's3://backups/prod', credentialsSecret: keys}"), `"secretName":"keys"`, `"mountPath":"/etc/millrace/bucket"`,
		`{"name":"MILLRACE_BUCKET__CREDENTIALS","value":"/etc/millrace/bucket/credentials"}`)
	contains(t, pods("{bucket: {url: 's3://backups/prod'}, settings: {bucket.credentials: env}}"), `{"name":"MILLRACE_BUCKET__CREDENTIALS","value":"env"}`)
	contains(t, pods("extraEnv: [{name: AWS_PROFILE, value: prod}]"), `{"name":"AWS_PROFILE","value":"prod"}`)
	if folder := pods("bucket: {url: 'file:///saved'}"); strings.Contains(folder, "BUCKET__CREDENTIALS") {
		t.Errorf("the pods have credentials for a folder:\n%s", folder)
	}
	for _, values := range []string{"bucket: {url: 's3://backups/prod'}", "bucket: {url: 's3://backups/prod', credentialsSecret: keys, useRole: true}"} {
		if _, err := (installation{values: values}).run(t, "*.yaml"); err == nil || !strings.Contains(err.Error(), "bucket.useRole") {
			t.Errorf("with %s: %v", values, err)
		}
	}
	if plain := pods("replicas: 3"); strings.Contains(strings.ToLower(plain), "bucket") {
		t.Errorf("the pods have a bucket by default:\n%s", plain)
	}
}

func TestTemplates_oneExternalAddress(t *testing.T) {
	objects := installation{values: "{external: {enabled: true, shared: true, host: streams.example.com}, amqp: {enabled: true}}"}.objects(t)
	service := string(objects["Service/millrace-external"])
	contains(t, service, `"type":"LoadBalancer"`, `"externalTrafficPolicy":"Local"`, "5552", "5672")
	if objects["Service/millrace-0"] != nil || strings.Contains(service, "7080") || strings.Contains(service, "publishNotReady") {
		t.Errorf("only the clients' ports of ready pods belong outside, in one Service:\n%s", service)
	}
	contains(t, string(objects["StatefulSet/millrace"]), `{"name":"MILLRACE_ADVERTISED__HOST","value":"streams.example.com"}`,
		`{"name":"MILLRACE_NODE__ADVERTISED","value":"$(POD_NAME).millrace-nodes.`)
	for external, complaint := range map[string]string{
		"{shared: true, host: a}":                                  "needs external.enabled",
		"{enabled: true, shared: true}":                            "set external.host",
		"{enabled: true, host: a}":                                 "or set external.shared",
		"{enabled: true, shared: true, host: '{{.NodeName}}.com'}": "remove {{.NodeName}}",
	} {
		if _, err := (installation{values: "external: " + external}).run(t, "*.yaml"); err == nil || !strings.Contains(err.Error(), complaint) {
			t.Errorf("%s: %v", external, err)
		}
	}
}

func TestTemplates_pods(t *testing.T) {
	pod := func(values string) string {
		return field(t, installation{values: values}.objects(t)["StatefulSet/millrace"], "spec", "template")
	}
	if three := pod("replicas: 3"); pod("replicas: 1") != three || pod("replicas: 5") != three {
		t.Error("a change of replicas restarts the pods")
	}
	contains(t, string(installation{values: "replicas: 5"}.objects(t)["ConfigMap/millrace-members"]), `EXPECT":"5"`, ",millrace-4.millrace-nodes.shop.svc.cluster.local:7081")
	contains(t, pod(read(t, "testdata/everything.yaml")), `"app.kubernetes.io/name":"millrace","team":"shop"`, `"runAsUser":1000620000`,
		`{"configMap":{"name":"authorities"},"name":"authorities"}`, `"mountPath":"/etc/authorities"`, `"secretName":"definitions"`)
	if auto := pod("userId: auto"); strings.Contains(auto, "runAsUser") || strings.Contains(auto, `"fsGroup"`) {
		t.Errorf("the platform can't assign the user:\n%s", auto)
	}
}

func TestTemplates_releasesStayApartInPrometheus(t *testing.T) {
	for _, release := range []string{"millrace-a", "millrace-b"} {
		monitor := installation{release: release, values: "serviceMonitor: {enabled: true}"}.objects(t)["ServiceMonitor/"+release]
		if strings.Count(string(monitor), `{"replacement":"shop/`+release+`","targetLabel":"cluster"}`) != 2 {
			t.Errorf("both paths need the label cluster:\n%s", monitor)
		}
	}
}

// running returns a cluster with an installation, and a pod for each state.
func running(t *testing.T, states ...string) map[string][]byte {
	cluster := installation{values: fmt.Sprint("replicas: ", len(states))}.objects(t)
	for i, state := range states {
		cluster[fmt.Sprint("Pod/millrace-", i)] = []byte(map[string]string{
			"ready":    `{metadata: {}, status: {conditions: [{type: Ready, status: "True"}, {type: Other, status: "False"}]}}`,
			"down":     `{metadata: {}, status: {conditions: [{type: Other, status: "True"}, {type: Ready, status: "False"}]}}`,
			"stopping": `{metadata: {deletionTimestamp: now}, status: {conditions: [{type: Ready, status: "True"}]}}`,
		}[state])
	}
	return cluster
}

func TestTemplates_upgradeWithAPodDown(t *testing.T) {
	const restart = "image: {tag: newer}"
	for _, row := range []struct {
		states, values string
		refused        bool
	}{
		{"ready ready ready", restart, false},
		{"down ready ready", restart, true},
		{"ready missing ready", restart, true},
		{"stopping ready ready", restart, true},
		{"ready ready down", restart, false}, // it goes first, so a bad upgrade can be corrected
		{"down down down", restart, false},
		{"down ready ready", "replicas: 4", false},
		{"down ready ready", restart + "\nupgradeWhileDown: true", false},
		{"down ready ready", restart + "\nupgradeWhileDown: 3", false},
		{"down ready ready", restart + "\nupgradeWhileDown: 2", true}, // left by --reuse-values
	} {
		_, err := installation{values: row.values, cluster: running(t, strings.Fields(row.states)...)}.run(t, "*.yaml")
		if (err != nil) != row.refused || err != nil && !strings.Contains(err.Error(), "is not ready") {
			t.Errorf("%+v: %v", row, err)
		}
	}
}

func TestTemplates_largerVolumes(t *testing.T) {
	in := installation{values: "storage: {size: 80Gi}"}
	contains(t, string(in.objects(t)["StatefulSet/millrace"]), `"storage":"80Gi"`)
	in.cluster = running(t, "ready", "ready", "ready")
	contains(t, string(in.objects(t)["StatefulSet/millrace"]), `"storage":"50Gi"`)
	notes, err := in.run(t, "NOTES.txt")
	check(t, err)
	contains(t, notes, `patch pvc data-millrace-2 -p '{"spec":{"resources":{"requests":{"storage":"80Gi"}}}}'`, "--cascade=orphan")
	in.values = ""
	if notes, _ = in.run(t, "NOTES.txt"); strings.Contains(notes, "pvc") {
		t.Errorf("the size has not changed:\n%s", notes)
	}
}

// `helm upgrade --reuse-values` gives the templates the old chart's defaults.
func TestTemplates_releasedValues(t *testing.T) {
	objects := installation{}.objects(t)
	schema, err := jsonschema.NewCompiler().Compile("helm/millrace/values.schema.json")
	check(t, err)
	files, _ := filepath.Glob("testdata/values-*.yaml")
	for _, file := range files {
		check(t, schema.Validate(parse(t, read(t, file))))
		if !maps.EqualFunc(objects, installation{defaults: file}.objects(t), slices.Equal) {
			t.Errorf("%s gives other objects than today's defaults", file)
		}
	}
	const selector = `{"matchLabels":{"app.kubernetes.io/instance":"millrace","app.kubernetes.io/name":"millrace"}}`
	for _, fixed := range [][3]string{
		{"StatefulSet/millrace", "serviceName", `"millrace-nodes"`},
		{"StatefulSet/millrace", "podManagementPolicy", `"Parallel"`},
		{"StatefulSet/millrace", "selector", selector},
		{"StatefulSet/millrace", "volumeClaimTemplates", `[{"metadata":{"name":"data"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"50Gi"}}}}]`},
		{"Service/millrace", "clusterIP", "null"},
		{"Service/millrace-nodes", "clusterIP", `"None"`},
	} {
		if got := field(t, objects[fixed[0]], "spec", fixed[1]); got != fixed[2] {
			t.Errorf("%s has the %s %s, which Kubernetes can't change from %s", fixed[0], fixed[1], got, fixed[2])
		}
	}
}

func TestTemplates_fewerReplicas(t *testing.T) {
	for _, row := range []struct{ states, values, without, remove string }{
		{states: "ready ready ready ready ready", remove: "millrace-3 millrace-4"},
		{states: "ready ready ready ready ready", values: "replicas: 4", remove: "millrace-4"},
		{states: "ready ready ready down ready", values: "upgradeWhileDown: true", remove: "millrace-4"},
		{states: "ready ready ready ready", without: "StatefulSet/millrace", remove: "millrace-3"},
		{states: "ready ready ready ready", without: "ConfigMap/millrace-members", remove: "millrace-3"},
		{states: "ready ready ready down missing", values: "image: {tag: newer}"},
		{states: "ready"},
	} {
		cluster := running(t, strings.Fields(row.states)...)
		delete(cluster, row.without)
		_, err := installation{values: row.values, cluster: cluster}.run(t, "*.yaml")
		if row.remove == "" {
			check(t, err)
		} else {
			contains(t, fmt.Sprint(err), "kubectl -n shop exec millrace-0 -- millrace cluster remove "+row.remove+" --yes")
		}
	}
}

func TestTemplates_racksFromZones(t *testing.T) {
	const variable = `{"name":"MILLRACE_DEFAULT_NODE__RACK","valueFrom":{"fieldRef":{"fieldPath":"metadata.labels['topology.kubernetes.io/zone']"}}}`
	const members, set = "ConfigMap/millrace-members", "StatefulSet/millrace"
	fresh := installation{}.objects(t)
	old := map[string][]byte{set: fresh[set], members: []byte("metadata: {name: millrace-members}")}
	for name, row := range map[string]struct {
		in   installation
		want bool
	}{
		"new":                      {installation{}, true},
		"new, upgraded":            {installation{cluster: fresh}, true},
		"new, StatefulSet deleted": {installation{cluster: map[string][]byte{members: fresh[members]}}, true},
		"turned off":               {installation{cluster: fresh, values: "racks: none"}, false},
		"old":                      {installation{cluster: old}, false},
		"old, upgraded twice":      {installation{cluster: installation{cluster: old}.objects(t)}, false},
		"old, StatefulSet deleted": {installation{cluster: map[string][]byte{members: old[members]}}, false},
		"old, without a ConfigMap": {installation{cluster: map[string][]byte{set: old[set]}}, false},
		"old, opted in":            {installation{cluster: old, values: "racks: zone"}, true},
	} {
		if got := strings.Contains(string(row.in.objects(t)[set]), variable); got != row.want {
			t.Errorf("%s: racks come from zones: %t", name, got)
		}
	}
}

func TestTemplates_racksFromAList(t *testing.T) {
	objects := installation{values: "racks: [a, b, 3]"}.objects(t)
	contains(t, string(objects["ConfigMap/millrace-racks"]), `"millrace-0":"node.rack = \"a\""`, `"millrace-2":"node.rack = \"3\""`)
	contains(t, string(objects["StatefulSet/millrace"]), `"--config","/etc/millrace/rack.toml"`, `"subPathExpr":"$(POD_NAME)"`, `"a,b,3"`)
	if _, err := (installation{values: "racks: [a, b]"}).run(t, "*.yaml"); err == nil {
		t.Error("the chart accepts a pod without a rack")
	}
	ownArgs := installation{values: "{racks: [a, b, c], podTemplate: {spec: {containers: [{name: millrace, args: [server]}]}}}"}
	if _, err := ownArgs.run(t, "*.yaml"); err == nil || !strings.Contains(err.Error(), "rack.toml") {
		t.Errorf("args that drop the racks give %v", err)
	}
}

func TestTemplates_podTemplate(t *testing.T) {
	pod := func(template string) string {
		return field(t, installation{values: "podTemplate: " + template}.objects(t)["StatefulSet/millrace"], "spec", "template")
	}
	if pod("{metadata: {labels: null}, spec: {affinity: null, containers: [{name: millrace, env: null}]}}") != pod("{}") {
		t.Error("merging nothing changes the pods")
	}
	node := func(fields string) string { return "{spec: {containers: [{name: millrace, " + fields + "}]}}" }
	for _, row := range [][2]string{
		{"{metadata: {labels: {app.kubernetes.io/name: other, team: shop}}}", `"app.kubernetes.io/name":"millrace","team":"shop"`},
		{"{spec: {affinity: {nodeAffinity: {}}}}", `"affinity":{"nodeAffinity":{},"podAntiAffinity":{"`},
		{"{spec: {tolerations: [{key: a}, {key: b}]}}", `"tolerations":[{"key":"a"},{"key":"b"}]`},
		{"{spec: {containers: [{name: sidecar}]}}", `]},{"name":"sidecar"}]`},
		{"{spec: {volumes: [{name: cluster, csi: {driver: vault}}]}}", `"volumes":[{"csi":{"driver":"vault"},"name":"cluster"}]`},
		{node("args: [dev]"), `"args":["dev"]`},
		{node("securityContext: {readOnlyRootFilesystem: false}"), `{"drop":["ALL"]},"readOnlyRootFilesystem":false`},
		{node("env: [{name: POD_NAME, value: a}]"), `"env":[{"name":"POD_NAME","value":"a"},{"name":"POD_IP"`},
		{node("envFrom: [{secretRef: {name: keys}}]"), `"millrace-members"}},{"secretRef"`},
		{node("volumeMounts: [{name: data, mountPath: /again}]"), `"readOnly":true},{"mountPath":"/again"`},
	} {
		contains(t, pod(row[0]), row[1])
	}
}

func TestTemplates_networkPolicy(t *testing.T) {
	for clients, lists := range map[string]int{"[]": 1, "[{podSelector: {}}]": 2} {
		policy := installation{values: "networkPolicy: {clients: " + clients + "}"}.objects(t)["NetworkPolicy/millrace"]
		if strings.Count(string(policy), `"from"`) != lists {
			t.Errorf("the clients %s give %s", clients, policy)
		}
	}
}
