package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"
)

const (
	onNode  = "kubectl exec millrace-0 -- millrace "
	allPods = " --selector app.kubernetes.io/instance=millrace"
	upgrade = "helm upgrade millrace ./millrace-*.tgz --reuse-values --wait "
)

// A namespace is a shell in which kubectl and Helm use a new namespace.
type namespace struct {
	*shell
	app *counter
}

// ownCluster reports whether scripts/runtime.sh has made the cluster, so that tests may stop its machines.
func ownCluster() bool { return os.Getenv("TEST_BOX") == "kubernetes" }

func newNamespace(t *testing.T) *namespace {
	if os.Getenv("TEST_KUBE_CONTEXT") == "" {
		t.Skip("make long STEP=kubernetes runs this test")
	}
	s := newShell(t)
	name := "millrace-test-" + strings.ToLower(rand.Text()[:6])
	s.run("$TEST_KUBE_LOAD " + forHost(t, ".image.tar"))
	// The tests work on a copy of that one context, and no variable may send Helm elsewhere.
	s.run(`umask 077; kubectl config view --minify --flatten --context "$TEST_KUBE_CONTEXT" >kubeconfig`)
	s.env = append(s.env, "KUBECONFIG="+s.dir+"/kubeconfig", "HELM_NAMESPACE="+name, "HELM_KUBECONTEXT=", "HELM_KUBEAPISERVER=", "HELM_DRIVER=", "REGISTRY=localhost")
	s.run("kubectl config set-context --current --namespace " + name + "; kubectl create namespace " + name)
	s.finally("kubectl get pods,pvc -o wide; cat publisher.log; kubectl logs app | grep -v '^[0-9]*$' | grep -v '^written at'; kubectl logs --prefix --tail 40"+allPods+"; "+onNode+"status",
		"kubectl delete statefulsets --all --cascade=orphan; kubectl delete pods --all --now; kubectl delete namespace "+name)
	s.await("kubectl get serviceaccount default")
	return &namespace{shell: s}
}

// install installs the chart, and starts an application on the stream port.
func (n *namespace) install(oldNew ...string) {
	n.installChart(oldNew...)
	consumer := "--image localhost/millrace:" + versionOf(n.t) +
		` --env MILLRACE_STREAM=millrace:5552 --env MILLRACE_USER=admin --env "MILLRACE_PASSWORD=$(cat password)"` +
		" -- consume numbers --follow --offset first --timeout 10m"
	n.app = startCounter(n.shell, n.shell, consumer, "millrace publish numbers --name counter --routing-separator : --timeout 10m")
}

// installChart follows the guide, with some words replaced.
func (n *namespace) installChart(oldNew ...string) {
	if !ownCluster() { // it may have only one machine
		oldNew = append(oldNew, "--set ", "--set antiAffinity=preferred,resources.requests.cpu=50m,resources.requests.memory=128Mi,")
	}
	_, script := installSteps(n.t)
	n.run(strings.NewReplacer(oldNew...).Replace(script))
}

// survive runs a script, and waits until the cluster and the application are well again.
func (n *namespace) survive(what, script string) {
	n.t.Helper()
	begin := time.Now()
	n.run(script)
	n.awaitHealthy()
	n.app.flows()
	n.t.Logf("%s: %.0f s", what, time.Since(begin).Seconds())
}

func (n *namespace) awaitHealthy() {
	n.t.Helper()
	n.await("kubectl rollout status statefulset millrace --timeout 10s; " + onNode + "status")
}

type member struct{ Node, Rack, Version string }

func (n *namespace) members(want int) (members []member) {
	n.t.Helper()
	check(n.t, json.Unmarshal([]byte(n.run(onNode+"cluster members -o json")), &members))
	if len(members) != want {
		n.t.Fatalf("the members are %v, want %d", members, want)
	}
	return members
}

func (n *namespace) wantRacks(racks ...string) {
	n.t.Helper()
	got := map[string]string{}
	want := map[string]string{}
	for i, m := range n.members(len(racks)) {
		got[m.Node] = m.Rack
		want[fmt.Sprint("millrace-", i)] = racks[i]
	}
	if !maps.Equal(got, want) {
		n.t.Fatalf("the racks are %v, want %v", got, want)
	}
}

func TestKubernetes_lostPodsAndVolumes(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.install()
	n.survive("a deleted pod", "kubectl delete pod millrace-0")
	n.survive("all pods deleted", "kubectl delete pods"+allPods)
	n.survive("a lost volume", "kubectl delete pvc data-millrace-0 --wait=false; kubectl delete pod millrace-0 --now")
	if ownCluster() { // other storage may not grow
		n.survive("larger volumes", guide(t, kubernetesPage, "patch pvc"))
	}
	n.app.finish()

	// Only the volume that was refilled above survives.
	said := n.run(guide(t, kubernetesPage, "kubectl run recover") + documented(t, kubernetesPage, "`(recover --i.*?)`"))
	if strings.Count(said, "18 kept") != 2 {
		t.Errorf("the dry run and the recovery must both show the plan:\n%s", said)
	}
	n.run(guide(t, kubernetesPage, "kubectl delete pvc"))
	n.awaitHealthy()
	n.members(3)
	n.app.checkStored()
}

func TestKubernetes_scaling(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.install()
	n.survive("three to five", guide(t, "scaling.md", "replicas=5"))
	n.survive("rebalancing", onNode+"replica balance --all --wait")
	n.members(5)
	said, err := n.try(upgrade + "--set replicas=3")
	if err == nil {
		t.Fatal("Helm stops pods that serve")
	}
	contains(t, said, "cluster remove millrace-3 millrace-4")
	n.survive("five to three", guide(t, "scaling.md", "replicas=3"))
	n.members(3)
	n.app.finish()
}

func TestKubernetes_upgrade(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.run(`$TEST_KUBE_LOAD "$PREVIOUS_DIST"/*_` + host.arch + ".image.tar")
	n.install("./millrace-"+versionOf(t)+".tgz", `"$PREVIOUS_DIST"/millrace-*.tgz`)
	before := n.members(3)
	n.survive("the upgrade", upgrade+"--set kafka.enabled=true")
	n.await("kubectl logs millrace-2 | grep -E '· Kafka [^·]*· try'")
	for i, m := range n.members(3) {
		if m.Version != versionOf(t) || m.Version == before[i].Version {
			t.Errorf("%v has become %v", before[i], m)
		}
	}
	n.wantRacks(before[0].Rack, before[1].Rack, before[2].Rack) // an upgrade moves no replica
	n.survive("racks from a list", guide(t, kubernetesPage, "racks={"))
	n.wantRacks("eu-west-1b", "eu-west-1a", "eu-west-1c")
	n.app.finish()
}

// Tools such as Argo CD render the chart and apply it.
func TestKubernetes_rendered(t *testing.T) {
	t.Parallel()
	n := newNamespace(t)
	n.run("kubectl create secret generic cluster --from-literal secret=" + clusterSecret)
	n.run("helm template millrace ./millrace-*.tgz --set 'replicas=1,settings.node\\.rack=own' " + requiredValues + " >all.yaml")
	n.run("kubectl apply -f all.yaml")
	n.awaitHealthy()
	n.run("kubectl diff -f all.yaml")
	n.wantRacks("own")
}

// This test stops machines, so no other one runs beside it.
func TestKubernetes_lostZone(t *testing.T) {
	if !ownCluster() {
		t.Skip("this test needs the machines of scripts/runtime.sh")
	}
	n := newNamespace(t)
	check(t, tree{"spread.yaml": plain([]byte(guide(t, kubernetesPage, "podTemplate:")))}.save(n.dir))
	n.install("--set ", "--values spread.yaml --set replicas=5,")
	const zones = ` -o 'jsonpath={..metadata.labels.topology\.kubernetes\.io/zone}'`
	n.wantRacks(strings.Fields(n.run("kubectl get pods" + allPods + zones))...)
	n.awaitHealthy()

	zone := "a" // a and b have two machines each
	if n.run("kubectl get pod app"+zones) == zone {
		zone = "b"
	}
	machines := n.run("kubectl get nodes -o 'jsonpath={..metadata.name}' --selector topology.kubernetes.io/zone=" + zone)
	n.run("for m in " + machines + "; do power off $m; done")
	func() {
		defer n.run("for m in " + machines + "; do power on $m; done")
		begin := time.Now()
		n.app.flows()
		t.Logf("FIGURE all 18 streams had delivered new messages %.0f s after the loss of %s", time.Since(begin).Seconds(), machines)
		n.run("kubectl wait node " + machines + " --for condition=Ready=Unknown --timeout 3m")
		n.app.flows()
	}()
	n.survive("the zone's return", "kubectl wait node --all --for condition=Ready --timeout 3m")
	n.app.finish()
}
