//go:build cases

package kafka

import (
	"bufio"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/wire/amqp091"
)

// passwords is the model of what the user app can log in with.
type passwords struct {
	exists  bool
	plain   string          // on all ports, or ""
	keys    map[int8]string // by mechanism
	byKafka bool            // Kafka's call has made the last change of the password
	first   int8            // the keys that are the plain password, or 0
}

// set renews the keys that exist.
func (p *passwords) set(password string, withKeys bool) {
	keys := map[int8]string{}
	for _, m := range bothKeys {
		if withKeys || p.keys[m] != "" {
			keys[m] = password
		}
	}
	*p = passwords{exists: true, plain: password, keys: keys}
}

// passwordRun changes one user in all ways.
type passwordRun struct {
	passwords
	site  rig.Site
	kafka *conn
}

type passwordChange struct {
	name      string
	needsUser bool
	run       func(r *passwordRun, password string)
}

func rabbitHash(password string) string {
	digest := sha256.Sum256([]byte("salt" + password))
	return base64.StdEncoding.EncodeToString(append([]byte("salt"), digest[:]...))
}

func (r *passwordRun) command(password, line string) {
	r.site.Node.Run(r.site.T, append([]string{"MILLRACE_NEW_PASSWORD=" + password}, strings.Fields(line)...)...).Want(0)
}

func (r *passwordRun) call(method, path, body string, values ...any) {
	harness.Must(r.site.T, r.site.Call(method, path, fmt.Sprintf(body, values...), nil))
}

func (r *passwordRun) setByKafka(m int8, password string) {
	r.kafka.want(0, setKeys("app", m, password))
	keys := map[int8]string{}
	if r.byKafka {
		keys = r.keys
	}
	keys[m] = password
	r.passwords = passwords{exists: true, plain: password, keys: keys, byKafka: true, first: m}
}

func (r *passwordRun) deleteByKafka(m int8) {
	if r.keys[m] == "" {
		r.kafka.want(91, deleteKeys("app", m))
		return
	}
	r.kafka.want(0, deleteKeys("app", m))
	delete(r.keys, m)
	if r.first == m {
		r.plain = ""
		r.first = 0
	}
}

var passwordChanges = []passwordChange{
	{"user passwd", true, func(r *passwordRun, p string) { r.command(p, "user passwd app"); r.set(p, false) }},
	{"user passwd --scram", true, func(r *passwordRun, p string) { r.command(p, "user passwd app --scram"); r.set(p, true) }},
	{"user reset", true, func(r *passwordRun, p string) {
		r.command(p, "user reset app --data-dir "+r.site.DataDir)
		r.set(p, false)
	}},
	{"no password", true, func(r *passwordRun, _ string) {
		r.command("", "user passwd app --no-password")
		r.passwords = passwords{exists: true}
	}},
	{"user delete", true, func(r *passwordRun, _ string) { r.command("", "user delete app --yes"); r.passwords = passwords{} }},
	{"a hash", true, func(r *passwordRun, p string) {
		r.call("PUT", "/api/v1/users/app/password", `{"password_hash": %q}`, rabbitHash(p))
		r.passwords = passwords{exists: true, plain: p}
	}},
	{"RabbitMQ's API", false, func(r *passwordRun, p string) {
		r.call("PUT", r.site.Management+"/api/users/app", `{"password": %q, "tags": "management"}`, p)
		r.set(p, false)
	}},
	{"an imported password", false, func(r *passwordRun, p string) {
		r.call("POST", "/api/v1/definitions", `{"users": [{"name": "app", "password": %q}]}`, p)
		r.set(p, false)
	}},
	{"an imported hash", false, func(r *passwordRun, p string) {
		r.call("POST", "/api/v1/definitions", `{"users": [{"name": "app", "password_hash": %q}]}`, rabbitHash(p))
		r.passwords = passwords{exists: true, plain: p}
	}},
	{"Kafka sets SHA-256", false, func(r *passwordRun, p string) { r.setByKafka(sha256Keys, p) }},
	{"Kafka sets SHA-512", false, func(r *passwordRun, p string) { r.setByKafka(sha512Keys, p) }},
	{"Kafka deletes SHA-256", false, func(r *passwordRun, _ string) { r.deleteByKafka(sha256Keys) }},
	{"Kafka deletes SHA-512", false, func(r *passwordRun, _ string) { r.deleteByKafka(sha512Keys) }},
}

// drawChanges has each change once. Most changes drop keys, so more of those that make keys come in between.
func drawChanges(random *rand.Rand) (list []passwordChange) {
	makers := slices.DeleteFunc(slices.Clone(passwordChanges), func(c passwordChange) bool {
		return !strings.HasPrefix(c.name, "Kafka sets") && !strings.HasSuffix(c.name, "--scram")
	})
	for _, i := range random.Perm(len(passwordChanges)) {
		for range random.IntN(scaletest.Pick(2, 3)) {
			list = append(list, makers[random.IntN(len(makers))])
		}
		list = append(list, passwordChanges[i])
	}
	return list
}

// After each change, a primary and its standby must accept exactly what the model does, of all passwords that were
// valid before or are valid now. The guards of both have just cached the old ones as right.
func TestPasswords_endOnEveryPortAndStandby(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaletest.Pick(1, 12)) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			primary, standby := emptySite(t, refuseAtOnce, withAMQP), emptySite(t, refuseAtOnce, withAMQP)
			follow(standby, primary)
			r := &passwordRun{site: primary, kafka: login(t, primary.Node, "guest")}
			for step, change := range drawChanges(rand.New(rand.NewPCG(seed, 0))) {
				if change.needsUser && !r.exists {
					r.command("", "user add app --no-password")
					r.exists = true
				}
				password := fmt.Sprint("password", step)
				tried := slices.AppendSeq([]string{password, r.plain}, maps.Values(r.keys))
				t.Log(password, "by", change.name)
				change.run(r, password)
				if r.exists {
					r.call("PUT", "/api/v1/users/app/tags", `{"tags": ["management"]}`)
					permit(t, primary.Node, "/", "app", everything)
				}
				awaitUsers(standby, primary)
				for _, password := range slices.Compact(slices.Sorted(slices.Values(tried))) {
					if password != "" {
						r.check(primary, password)
						r.check(standby, password)
					}
				}
			}
		})
	}
}

// awaitUsers makes the feed anew, because it would read its source only after half a minute.
func awaitUsers(standby, primary rig.Site) {
	standby.T.Helper()
	standby.Run("mirror delete dr")
	standby.Run("mirror create dr --all", sourceFlag(primary))
	app := func(s rig.Site) string {
		f := rig.GetJSON[definitions.File](s.T, s.Node, s.Management+"/api/definitions")
		return fmt.Sprint(
			slices.DeleteFunc(f.Users, func(u definitions.User) bool { return u.Name != "app" }),
			slices.ContainsFunc(f.Permissions, func(p admin.Permission) bool { return p.User == "app" }))
	}
	want := app(primary)
	rig.Eventually(standby.T, "the standby has the user of its primary", func() bool { return app(standby) == want })
}

func (p *passwords) check(s rig.Site, password string) {
	t := s.T
	t.Helper()
	accepts := func(m int8) bool {
		c := dial(t, s.Node)
		defer c.Close()
		if m == 0 {
			return c.logInBy(byPlain("app", password)).ErrorCode == 0
		}
		return c.logInBy(byScram(m, "app", password)).ErrorCode == 0
	}
	for _, m := range bothKeys {
		same(t, fmt.Sprint("K15: ", s.Kafka, " accepts ", password, " by SCRAM ", m), accepts(m), p.keys[m] == password)
	}
	stream, err := client.Dial(bounded(t), client.Config{Addr: s.Stream, User: "app", Password: password})
	if err == nil {
		stream.Close()
	}
	as := harness.As("app", password)
	for port, accepted := range map[string]bool{
		"Kafka": accepts(0), "stream": err == nil, "AMQP": amqpAccepts(t, s.Node, "app", password),
		"HTTP":       s.Request("GET", "/api/v1/vhosts", nil, as).Status == 200,
		"management": s.Request("GET", s.Management+"/api/whoami", nil, as).Status == 200,
	} {
		same(t, fmt.Sprint("K15: the ", port, " port beside ", s.Kafka, " accepts ", password), accepted, p.plain == password)
	}
}

func amqpAccepts(t *testing.T, n *harness.Node, user, password string) bool {
	socket, err := net.Dial("tcp", n.AMQP)
	harness.Must(t, err)
	defer socket.Close()
	harness.Must(t, socket.SetDeadline(time.Now().Add(hangs)))
	login := &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00" + user + "\x00" + password)}
	_, err = socket.Write(amqp091.AppendMethod([]byte(amqp091.ProtocolHeader), 0, login))
	harness.Must(t, err)
	in := bufio.NewReader(socket)
	readAMQPFrame(t, in) // the node's greeting
	if _, err := in.Peek(1); err != nil {
		return false
	}
	method, err := new(amqp091.Decoder).Method(readAMQPFrame(t, in).Payload)
	harness.Must(t, err)
	_, goesOn := method.(*amqp091.ConnectionTune)
	return goesOn
}

func TestScram_travelsInEveryCopy(t *testing.T) {
	url := "file://" + t.TempDir()
	a, _ := startWithOrders(t, "--bucket-url", url, "--bucket-interval", "200ms", "--bucket-uploads-per-second", "50")
	addReader(a, "app")
	old := rig.Site{T: t, Node: harness.LastRelease.Start(t, harness.WithKafka, refuseAtOnce)}
	addReader(old, "app")
	operator := login(t, a.Node, "guest")
	operator.want(0, setKeys("app", sha512Keys, "older"))
	operator.want(0, setKeys("app", sha256Keys, "newer"))
	addScramUser(t, a.Node, "ours")
	folder := filepath.Join(t.TempDir(), "backup")
	file := filepath.Join(t.TempDir(), "definitions.json")
	a.Run("backup", folder)
	a.Run("export definitions", file)
	awaitUploads(t, url)
	for _, line := range []string{"restore " + folder, "restore " + url, "import definitions " + file} {
		b := emptySite(t, refuseAtOnce)
		b.Run(line)
		var codes []int16
		for _, m := range []sasl.Mechanism{
			byScram(sha256Keys, "app", "newer"), byScram(sha512Keys, "app", "older"), byPlain("app", "newer"), byScram(sha512Keys, "ours", "ours"), byPlain("app", "older"),
		} {
			codes = append(codes, dial(t, b.Node).logInBy(m).ErrorCode)
		}
		same(t, "K15: the logins after "+line, fmt.Sprint(codes), "[0 0 0 0 58]")
		b.Kill()
	}

	// The last release can't check the new password, but must not keep the old one.
	old.RunRelease(harness.LastRelease, "import definitions", file)
	same(t, "K15: the code for the replaced password", dial(t, old.Node).authenticate("", "app", "app"), 58)
	login(t, old.Node, "ours")
}

func TestScram_waitsForTheLastNodeOfAnUpgrade(t *testing.T) {
	t.Parallel()
	cluster := harness.LastRelease.StartCluster(t, 2, harness.WithKafka)
	s := rig.Site{T: t, Node: cluster.Nodes[0]}
	s.Run("user tags guest administrator kafka-alter")
	addReader(s, "app")
	upgrade := func(n *harness.Node) {
		n.Stop()
		harness.Must(t, n.TryUpgrade())
		dialOnceServing(t, n)
	}
	upgrade(s.Node)
	dial(t, s.Node).want(33, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"})
	login(t, s.Node, "guest").await(35, setKeys("app", sha256Keys, "early"))
	s.Expect(terminal.Conflict, "needs version 0.11", "user passwd app --scram")
	s.Run("user reset app --data-dir", s.DataDir)

	upgrade(cluster.Nodes[1])
	rig.Retry(t, hangs, func() error {
		return s.Call("PUT", "/api/v1/users/app/password", admin.Secret{Password: "new", Scram: true}, nil)
	})
	for _, n := range cluster.Nodes {
		same(t, "the code after the upgrade", dial(t, n).logInBy(byScram(sha256Keys, "app", "new")).ErrorCode, 0)
	}
	unkeyed := catalog.New().ScramChallenge("nobody", "SCRAM-SHA-256").Salt
	same(t, "a stranger can compute decoys", strings.Contains(dial(t, s.Node).challenge("nobody"), base64.StdEncoding.EncodeToString(unkeyed)), false)
}
