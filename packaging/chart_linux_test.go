package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"sigs.k8s.io/yaml"
)

const requiredValues = "--set=image.repository=localhost/millrace,clusterSecret=cluster"

// helm returns a Helm command for the released chart. scripts/helm.sh builds Helm.
func helm(t *testing.T, verb string, args ...string) *exec.Cmd {
	if os.Getenv("HELM") == "" {
		t.Skip("make long STEP=helm runs this test")
	}
	words := append(strings.Fields(verb), released(t, "millrace-*.tgz"), "--namespace=shop", requiredValues)
	cmd := exec.Command(os.Getenv("HELM"), append(words, args...)...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	return cmd
}

// render returns the chart's objects as JSON, by "Kind/name".
func render(t *testing.T, args ...string) map[string][]byte {
	return objectsIn(t, succeed(t, helm(t, "template millrace", args...)))
}

func objectsIn(t *testing.T, manifest string) map[string][]byte {
	objects := map[string][]byte{}
	for document := range strings.SplitSeq(manifest, "\n---\n") {
		text, err := yaml.YAMLToJSONStrict([]byte(document))
		check(t, err)
		var object struct {
			Kind     string
			Metadata struct{ Name string }
		}
		check(t, json.Unmarshal(text, &object))
		if object.Kind != "" {
			objects[object.Kind+"/"+object.Metadata.Name] = text
		}
	}
	return objects
}

// kubernetesValidator checks objects against Kubernetes' OpenAPI description. Like kubectl,
// it refuses unknown fields.
func kubernetesValidator(t *testing.T) func(object []byte) error {
	var api struct{ Definitions map[string]map[string]any }
	check(t, json.Unmarshal([]byte(read(t, os.Getenv("KUBERNETES_API"))), &api))
	definitions := map[string]any{}
	for name, definition := range api.Definitions {
		if definition["properties"] != nil {
			definition["additionalProperties"] = false
		}
		if definition["format"] == "int-or-string" {
			definition["type"] = []any{"integer", "string"}
		}
		definitions[name] = definition
	}
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft4)
	check(t, compiler.AddResource("api.json", map[string]any{"definitions": definitions}))
	groups := map[any]string{"v1": "core", "apps/v1": "apps", "policy/v1": "policy", "networking.k8s.io/v1": "networking"}
	return func(text []byte) error {
		var object map[string]any
		check(t, json.Unmarshal(text, &object))
		schema, err := compiler.Compile(fmt.Sprintf("api.json#/definitions/io.k8s.api.%s.v1.%s", groups[object["apiVersion"]], object["kind"]))
		check(t, err)
		return schema.Validate(object)
	}
}

func TestChart_valid(t *testing.T) {
	const everything = "--values=testdata/everything.yaml"
	succeed(t, helm(t, "lint", "--strict", everything))
	validate := kubernetesValidator(t)
	if validate([]byte(`{"apiVersion": "v1", "kind": "Service", "spec": {"clusterIp": "None"}}`)) == nil {
		t.Error("the validator accepts a misspelled field")
	}
	for values, count := range map[string]int{
		requiredValues: 7, "--set=replicas=1,networkPolicy.enabled=false": 6, everything: 13,
		"--set=external.enabled=true,external.shared=true,external.host=streams.example.com": 8,
	} {
		objects := render(t, values)
		if len(objects) != count {
			t.Errorf("%s gives %d objects, want %d", values, len(objects), count)
		}
		delete(objects, "ServiceMonitor/millrace") // Kubernetes does not define this kind
		for name, object := range objects {
			if err := validate(object); err != nil {
				t.Errorf("%s: %s: %v", values, name, err)
			}
		}
	}
	objects := render(t, everything)
	contains(t, string(objects["StatefulSet/millrace"]), `"podManagementPolicy":"Parallel"`, `"terminationGracePeriodSeconds":690`, `"value":"5000000000"`)
	contains(t, string(objects["Service/millrace-nodes"]), `"clusterIP":"None"`, `"publishNotReadyAddresses":true`)
	contains(t, string(objects["Service/millrace-4"]), `"millrace-4.streams.example.com"`)
	contains(t, string(objects["PodDisruptionBudget/millrace"]), `"maxUnavailable":1`)
}

func TestChart_badValues(t *testing.T) {
	for values, complaint := range map[string]string{
		"image.repository=":     "set image.repository",
		"clusterSecret=":        "set clusterSecret",
		"replicas=0":            "/replicas",
		"replica=3":             "'replica' not allowed",
		"settings.log.level=x":  "/settings/log",
		"userId=0":              "/userId",
		"external.enabled=true": "must contain {{.NodeName}}",
	} {
		if out, err := helm(t, "template millrace", "--set", values).CombinedOutput(); err == nil || !strings.Contains(string(out), complaint) {
			t.Errorf("%s: %v\n%s", values, err, out)
		}
	}
}

// The tests of templates_linux_test.go rely on this.
func TestChart_sameWithoutHelm(t *testing.T) {
	byHelm := render(t, "--values=testdata/everything.yaml")
	for name, object := range (installation{values: read(t, "testdata/everything.yaml")}).objects(t) {
		want := strings.ReplaceAll(string(byHelm[name]), versionOf(t), versionMark)
		if checksum.ReplaceAllString(string(object), "") != checksum.ReplaceAllString(want, "") {
			t.Errorf("%s is\n%s\nbut Helm gives\n%s", name, object, want)
		}
	}
}

var checksum = regexp.MustCompile(`[0-9a-f]{64}`)

func versionOf(t *testing.T) string {
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(released(t, "millrace-*.tgz")), "millrace-"), ".tgz")
}
