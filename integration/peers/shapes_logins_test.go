package peers

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A scramUser derives its key only once. Clients do that for each login, and it would take most of the CPU time.
type scramUser struct {
	name      string
	clientKey []byte
}

func hmacSHA256(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// newScramUser sets the keys with AlterUserScramCredentials. Millrace takes that only after a login.
func (r *round) newScramUser(name string) *scramUser {
	const iterations, mechanismSHA256 = 4096, 1
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha256.New, rand.Text(), salt, iterations, sha256.Size)
	check(r.t, err)
	c := r.dialKafka(r.addrs[0])
	if !r.subject.isOtherBroker() {
		r.nodes[0].Run(r.t, "user", "add", name, "--no-password").Want(0)
		check(r.t, r.nodes[0].Call("PUT", "/api/v1/permissions/%2F/"+name, map[string]string{"configure": "", "write": "", "read": ".*"}, nil))
		r.nodes[0].Run(r.t, "user", "tags", "guest", "administrator", "kafka-alter").Want(0)
		_, err := c.beginLogin("PLAIN", "\x00guest\x00guest")
		check(r.t, err)
	}
	keys := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: name, Mechanism: mechanismSHA256, Iterations: iterations, Salt: salt, SaltedPassword: salted}
	answer := exchange[*kmsg.AlterUserSCRAMCredentialsResponse](c, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{keys}})
	checkCode(r.t, answer.Results[0].ErrorCode)
	return &scramUser{name: name, clientKey: hmacSHA256(salted, "Client Key")}
}

func (c *kafkaConn) beginLogin(mechanism, token string) (reply string, _ error) {
	checkCode(c.t, exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}).ErrorCode)
	return c.authenticate(token)
}

func (c *kafkaConn) authenticate(token string) (reply string, _ error) {
	answer := exchange[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(token)})
	return string(answer.SASLAuthBytes), kerr.ErrorForCode(answer.ErrorCode)
}

// logIn follows RFC 5802.
func (u *scramUser) logIn(c *kafkaConn) error {
	first := "n=" + u.name + ",r=" + rand.Text()
	challenge, err := c.beginLogin("SCRAM-SHA-256", "n,,"+first)
	if err != nil {
		return err
	}
	nonce, _, _ := strings.Cut(challenge, ",")
	final := "c=biws," + nonce
	storedKey := sha256.Sum256(u.clientKey)
	proof := hmacSHA256(storedKey[:], first+","+challenge+","+final)
	subtle.XORBytes(proof, proof, u.clientKey)
	_, err = c.authenticate(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
	return err
}

// scramLogins come from eight clients at once. They use many loopback addresses, because Millrace limits the new
// connections of each.
func scramLogins(t *wideTopic) task {
	user := t.newScramUser(t.name)
	var logins atomic.Uint32
	logIn := func() error {
		from := &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+logins.Add(1)%250))}
		conn, err := (&net.Dialer{LocalAddr: from}).Dial("tcp4", t.scramAddr)
		if err != nil {
			return err
		}
		defer conn.Close()
		return user.logIn(newKafkaConn(t.t, conn))
	}
	await(t.t, "the user's keys", logIn)
	var tasks []task
	for range 8 {
		tasks = append(tasks, inTurn(func() { check(t.t, logIn()) }))
	}
	return together(tasks...)
}
