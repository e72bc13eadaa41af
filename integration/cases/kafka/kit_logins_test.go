//go:build cases

package kafka

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/integration/harness"
)

// Kafka's numbers of the SCRAM mechanisms.
const sha256Keys, sha512Keys int8 = 1, 2

var bothKeys = []int8{sha256Keys, sha512Keys}

func byScram(mechanism int8, user, password string) sasl.Mechanism {
	if mechanism == sha256Keys {
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	}
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism()
}

func byPlain(user, password string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}

func byToken(token string, extensions map[string]string) sasl.Mechanism {
	return oauth.Auth{Token: token, Extensions: extensions}.AsMechanism()
}

// logInBy lets franz-go's side of a mechanism talk, and returns the node's last answer.
func (c *conn) logInBy(m sasl.Mechanism) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: m.Name()})
	session, token, err := m.Authenticate(c.t.Context(), "")
	harness.Must(c.t, err)
	for {
		a := c.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
		if a.ErrorCode != 0 {
			return a
		}
		var done bool
		done, token, err = session.Challenge(a.SASLAuthBytes) // it checks the node's signature
		harness.Must(c.t, err)
		if done {
			return a
		}
	}
}

// challenge begins a SCRAM login, and returns the salt and the rounds that the node names.
func (c *conn) challenge(user string) string {
	c.t.Helper()
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"})
	a := c.want(0, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=" + user + ",r=nonce")})
	_, rest, _ := strings.Cut(string(a.(*kmsg.SASLAuthenticateResponse).SASLAuthBytes), ",")
	return rest
}

// setKeys has a salt and rounds that Millrace itself would not choose.
func setKeys(user string, mechanism int8, password string) *kmsg.AlterUserSCRAMCredentialsRequest {
	const rounds = 4100
	digest := map[int8]func() hash.Hash{sha256Keys: sha256.New, sha512Keys: sha512.New}[mechanism]
	salt := make([]byte, 64)
	rand.Read(salt)
	salted, _ := pbkdf2.Key(digest, password, salt, rounds, digest().Size()) // it refuses no such arguments
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: user, Mechanism: mechanism, Iterations: rounds, Salt: salt, SaltedPassword: salted},
	}}
}

func deleteKeys(user string, mechanism int8) *kmsg.AlterUserSCRAMCredentialsRequest {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: mechanism}}}
}

func describeKeys(users ...string) *kmsg.DescribeUserSCRAMCredentialsRequest {
	q := &kmsg.DescribeUserSCRAMCredentialsRequest{}
	for _, name := range users {
		q.Users = append(q.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	return q
}
