package whole

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K15 that concerns logins and virtual hosts.

func (t *callTrial) logins() {
	name := t.vhost + ":" + t.vhost
	t.connect().newTopic("private", 1)
	private := map[string]int{"private": 1}
	dial := func() *trialConn { return t.dialNode(t.anyNode()) }
	expectEnd := func(c *trialConn, after string) {
		_ = c.send(&kmsg.MetadataRequest{}) // the node may have closed the connection already
		c.expectDisconnect(after)
	}
	for _, wrong := range []struct{ what, authorization, user, password string }{
		{"a wrong password", "", name, "wrong"},
		{"an empty password", "", name, ""},
		{"an unknown user", "", t.vhost + ":nobody", t.vhost},
		{"a virtual host without permissions", "", t.vhost, t.vhost},
		{"a missing virtual host", "", "missing:" + t.vhost, t.vhost},
		{"another user's authorization", t.vhost + ":guest", name, t.vhost},
	} {
		c := dial()
		t.expect("a login with "+wrong.what, c.logIn(wrong.authorization, wrong.user, wrong.password), kerr.SaslAuthenticationFailed)
		expectEnd(c, "a login with "+wrong.what)
	}
	c := dial()
	t.expect("a login that repeats its user", c.logIn(name, name, t.vhost), nil)
	c.expectTopics(private)

	c = dial()
	a := exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "GSSAPI"})
	t.expect("another mechanism", kerr.ErrorForCode(a.ErrorCode), kerr.UnsupportedSaslMechanism)
	c = dial()
	exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	expectEnd(c, "a call in the middle of a login")

	for _, password := range []string{t.vhost, "wrong"} { // after version 0 of the handshake, the token has no header
		c := dial()
		c.pinned[kmsg.SASLHandshake] = 0
		exchange[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		t.expect("a bare token", c.writeFrame([]byte("\x00"+name+"\x00"+password)), nil)
		if password != t.vhost {
			c.expectDisconnect("a bare token with a wrong password")
			continue
		}
		_, err := c.readFrame()
		t.expect("the answer to a bare token", err, nil)
		c.expectTopics(private)
	}

	t.addUser("urn:" + t.vhost) // a whole name goes before a virtual host's
	t.operate("permission set urn:%s / --read ^nothing$", t.vhost)
	t.expect("the login of a user whose name has a colon", dial().logIn("", "urn:"+t.vhost, "urn:"+t.vhost), nil)
	t.expect("an anonymous client's Metadata", dial().topicError("private"), kerr.UnknownTopicOrPartition)
}

// virtualHosts uses the same user, names and producer id in two of them.
func (t *callTrial) virtualHosts() {
	second := "second-" + t.vhost
	t.addVHost(second)
	t.operate("permission set %s %s --configure .* --write .* --read .*", t.vhost, second)
	node := t.anyNode()
	connect := func(node int) *trialConn { return t.connectAs(node, second+":"+t.vhost) }
	here := t.connectTo(node)
	there := connect(node)
	ours := here.newTopic("orders", 2)
	there.expectTopics(nil)
	theirs := there.newTopic("orders", 1)
	first := here.initProducer()
	here.writeAt(first, ours[0], anySamples(3))
	there.writeAt(first, theirs[0], anySamples(2))
	m := here.enter(joinRequest("billing", rangeAssignor, "orders"), ours...)
	t.expect("a commit", here.commitOf(m, ours[0].at(3)), nil)
	t.expect("a heartbeat in another virtual host", there.heartbeat(m), kerr.UnknownMemberID)
	t.check(len(there.listGroups(connect)) == 0 && len(there.describeGroup("billing").Members) == 0, "a group shows in another virtual host")
	there.expectAllCommitted("billing")
	there.expectCommit("billing", theirs[0].at(2), 2)
	t.check(maps.Equal(there.listGroups(connect), map[string]string{"billing": "Empty"}), "a group has the state of its namesake")
	there.expectLog(theirs[0], 0)
	t.expect("a deletion", there.deleteTopic("orders"), nil)
	here.expectCommitted("billing", ours[0].at(3))
	here.expectLog(ours[0], 0)
	t.expect("a leave", here.leave(m), nil)
	t.operate("vhost delete %s --now --yes", second)
}
