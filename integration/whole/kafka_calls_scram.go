package whole

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// scramKeys checks the part of K15 that concerns SCRAM. A change counts on all nodes once it is answered.
func (t *callTrial) scramKeys() {
	const sha256Keys, rounds = 1, 4096
	user := "of-" + t.vhost
	alter := func(q *kmsg.AlterUserSCRAMCredentialsRequest) error {
		return kerr.ErrorForCode(exchange[*kmsg.AlterUserSCRAMCredentialsResponse](t.connect(), q).Results[0].ErrorCode)
	}
	set := func(password string) error {
		salt := []byte("the salt of " + password)
		salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
		t.expect("salting", err, nil)
		return alter(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: user, Mechanism: sha256Keys, Iterations: rounds, Salt: salt, SaltedPassword: salted},
		}})
	}
	describe := func() kmsg.DescribeUserSCRAMCredentialsResponseResult {
		q := &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}}}
		a := exchange[*kmsg.DescribeUserSCRAMCredentialsResponse](t.connect(), q)
		t.expect("a description of keys", kerr.ErrorForCode(a.ErrorCode), nil)
		return a.Results[0]
	}
	logIn := func(password string) error { return t.dialNode(t.anyNode()).logInByScram(t.vhost+":"+user, password) }

	t.expect("new keys without the tags", set("first"), kerr.ClusterAuthorizationFailed)
	t.operate("user tags %s administrator kafka-alter", t.vhost)
	t.expect("new keys", set("first"), nil)
	t.operate("permission set %s %s --read .*", user, t.vhost)
	t.expect("a login by SCRAM", logIn("first"), nil)
	t.expect("other keys", set("second"), nil)
	t.expect("a login with the old password", logIn("first"), kerr.SaslAuthenticationFailed)
	keys := describe().CredentialInfos
	t.check(len(keys) == 1 && keys[0].Mechanism == sha256Keys && keys[0].Iterations == rounds, "the keys are described as %+v", keys)
	quotas := exchange[*kmsg.DescribeClientQuotasResponse](t.connect(), &kmsg.DescribeClientQuotasRequest{})
	t.check(quotas.ErrorCode == 0 && len(quotas.Entries) == 0, "the quotas are described as %+v", quotas)

	deletion := &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: sha256Keys}}}
	t.expect("a deletion of keys", alter(deletion), nil)
	t.expect("a second deletion", alter(deletion), kerr.ResourceNotFound)
	t.expect("the description of deleted keys", kerr.ErrorForCode(describe().ErrorCode), kerr.ResourceNotFound)
	t.operate("user tags %s", t.vhost)
}

func (c *trialConn) logInByScram(user, password string) error {
	mechanism := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
	handshake := exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()})
	c.expect("a handshake for SCRAM", kerr.ErrorForCode(handshake.ErrorCode), nil)
	session, token, err := mechanism.Authenticate(context.Background(), "")
	for done := false; !done && err == nil; {
		a := exchange[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: token})
		if err = kerr.ErrorForCode(a.ErrorCode); err == nil {
			done, token, err = session.Challenge(a.SASLAuthBytes)
		}
	}
	return err
}
