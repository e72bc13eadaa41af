package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// podSpec holds the fields of a pod that decide how its process runs.
type podSpec struct {
	SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup int }
	Containers      [1]struct {
		Image   string
		Args    []string
		EnvFrom [1]struct{ ConfigMapRef struct{ Name string } }
		Env     []struct {
			Name, Value string
			ValueFrom   struct{ FieldRef struct{ FieldPath string } }
		}
		VolumeMounts                  []struct{ Name, MountPath string }
		LivenessProbe, ReadinessProbe probe
	}
	Volumes []struct {
		Name   string
		Secret struct {
			SecretName  string
			DefaultMode fs.FileMode
		}
	}
}

type probe struct {
	HTTPGet struct {
		Path string
		Port int
	}
}

func (p probe) passes(m *machine) bool { return m.answers(p.HTTPGet.Port, p.HTTPGet.Path) }

// A statefulSet runs the rendered pods on machines, as Kubernetes would.
type statefulSet struct {
	spec   podSpec
	image  v1.Config
	shared struct{ Data map[string]string } // the ConfigMap of the pods' variables
	domain string
	pods   []*machine
}

// deploy starts the chart's pods and waits until they are ready. secrets maps the name of
// each Secret to its files.
func deploy(t *testing.T, secrets map[string]tree, values ...string) *statefulSet {
	var object struct {
		Spec struct {
			Replicas    int
			ServiceName string
			Template    struct{ Spec podSpec }
		}
	}
	objects := render(t, values...)
	check(t, json.Unmarshal(objects["StatefulSet/millrace"], &object))
	s := &statefulSet{spec: object.Spec.Template.Spec, domain: "." + object.Spec.ServiceName + ".shop.svc.cluster.local"}
	check(t, json.Unmarshal(objects["ConfigMap/"+s.spec.Containers[0].EnvFrom[0].ConfigMapRef.Name], &s.shared))
	for i := range object.Spec.Replicas {
		var m *machine
		m, s.image = container(t, fmt.Sprint("millrace-", i), s.spec.Containers[0].Image)
		s.mountVolumes(m, secrets)
		s.pods = append(s.pods, m)
	}
	s.create(s.pods...)
	return s
}

// mountVolumes gives the volumes to root and the pod's fsGroup.
func (s *statefulSet) mountVolumes(m *machine, secrets map[string]tree) {
	paths := map[string]string{}
	for _, mount := range s.spec.Containers[0].VolumeMounts {
		paths[mount.Name] = mount.MountPath
	}
	for _, volume := range s.spec.Volumes {
		for key, f := range secrets[volume.Secret.SecretName] {
			m.write(paths[volume.Name]+"/"+key, string(f.data), volume.Secret.DefaultMode)
		}
	}
	for _, path := range paths {
		check(m.t, os.MkdirAll(m.root+path, 0o755))
		call(m.t, "chown", "-R", fmt.Sprint("0:", s.spec.SecurityContext.FSGroup), m.root+path)
	}
	check(m.t, os.Chmod(m.root+paths["data"], fs.ModeSetgid|0o775))
}

// create starts pods at new addresses, which DNS learns only after they have started.
func (s *statefulSet) create(pods ...*machine) {
	c := s.spec.Containers[0]
	for _, m := range pods {
		m.newAddress()
		m.uid = fmt.Sprint(s.spec.SecurityContext.RunAsUser)
		m.gid = fmt.Sprint(s.spec.SecurityContext.RunAsGroup)
		m.env = slices.Clone(s.image.Env)
		m.server = slices.Concat(s.image.Entrypoint, c.Args)
		for name, value := range s.shared.Data {
			m.env = append(m.env, name+"="+value)
		}
		fields := map[string]string{"metadata.name": m.name, "status.podIP": m.ip}
		var earlier []string
		for _, v := range c.Env {
			value := strings.NewReplacer(earlier...).Replace(v.Value) + fields[v.ValueFrom.FieldRef.FieldPath]
			m.env = append(m.env, v.Name+"="+value)
			earlier = append(earlier, "$("+v.Name+")", value)
		}
		m.start()
		eventually(m.t, m.name+" to be alive", func() bool { return c.LivenessProbe.passes(m) })
	}
	introduce(s.pods, s.domain)
	for _, m := range pods {
		eventually(m.t, m.name+" to be ready", func() bool { return c.ReadinessProbe.passes(m) })
	}
}

var clusterSecretFiles = tree{"secret": plain([]byte(clusterSecret))}

func TestChart_rollingRestart(t *testing.T) {
	t.Parallel()
	s := deploy(t, map[string]tree{"cluster": clusterSecretFiles})
	restartLeader(t, s.pods)
	for _, m := range slices.Backward(s.pods) {
		stop(m)
		contains(t, m.log(), "drained: leaders_left=0")
		if strings.Contains(m.log(), "stopping although") {
			t.Errorf("%s did not wait for its quorum check", m.name)
		}
		s.create(m)
		m.publish("from " + m.name)
	}

	for _, m := range s.pods { // a power cut, after which all addresses are new
		check(t, m.node.Process.Kill())
		_ = m.node.Wait()
	}
	s.create(s.pods...)
	s.pods[0].await("millrace", "status")
	contains(t, s.pods[0].consume(), "before", "from millrace-2", "from millrace-1", "from millrace-0")
	contains(t, s.pods[0].run("millrace", "cluster", "members", "-o", "json"), "millrace-2"+s.domain+":5552")
}

func TestChart_oneNodeWithEverything(t *testing.T) {
	t.Parallel()
	const dir = "/var/lib/millrace"
	authority, _ := container(t, "authority", "")
	authority.run("millrace", "cert", "init-ca", "test", "--out", dir)
	authority.run("millrace", "cert", "server", "localhost", "--ca", dir, "--out", dir)
	made, err := readTree(authority.root + dir)
	check(t, err)
	tls := tree{"tls.crt": made["localhost.crt"], "tls.key": made["localhost.key"], "ca.crt": made["ca.crt"]}
	definitions := tree{"definitions.json": plain([]byte(`{"queues": [{"name": "audit", "type": "stream"}]}`))}

	m := deploy(t, map[string]tree{"cluster": clusterSecretFiles, "tls": tls, "definitions": definitions}, "--values=testdata/everything.yaml", "--set=replicas=1").pods[0]
	m.run("millrace", "stream", "create", "orders", "--addr", "https://localhost:7443", "--ca", "/etc/millrace/tls/ca.crt")
	contains(t, m.run("millrace", "status", "-o", "json"),
		"millrace-0.streams.example.com:5551", "millrace-0.streams.example.com:9092", "millrace-0.streams.example.com:9093")
	contains(t, m.run("millrace", "stream", "list"), "audit")
	management, err := net.Dial("tcp", m.ip+":15672")
	check(t, err)
	management.Close()
	secure, err := net.Dial("tcp", m.ip+":5671")
	check(t, err)
	secure.Close()
	if !speaksAMQP(m.ip+":5672") || !speaksKafka(m.ip+":9092") {
		t.Error("the pod does not serve AMQP and Kafka")
	}
	stop(m)
}

// Commands in a pod log in by the Secret that founded the cluster.
func TestChart_firstAdministrator(t *testing.T) {
	t.Parallel()
	secrets := map[string]tree{"cluster": clusterSecretFiles, "admin": {"password": plain([]byte(appPassword))}}
	m := deploy(t, secrets, "--set=replicas=1,adminSecret=admin").pods[0]
	if users := m.run("millrace", "user", "list", "-o", "name"); strings.TrimSpace(users) != "admin" {
		t.Errorf("the users are %q, want admin alone", users)
	}
	stop(m)
}
