package kafka

import (
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password/scram"
)

// This file has the calls by which kafka-configs and Terraform manage the SCRAM keys of users.

var errNoKeys = refuse(resourceNotFound, "the user does not exist, or has no such SCRAM keys")

// checkManagesUsers asks for the tag that the HTTP API does, and for the one that all changes by Kafka's tools need.
// The anonymous user is refused whatever its tags, or anybody could set an administrator's password.
func (h *handlers) checkManagesUsers(call kmsg.Key) error {
	c := h.client
	tags, _ := c.Login().Identity().Tags(c.Directory().View())
	switch {
	case h.isAnonymous():
		return refuse(clusterAuthorizationFailed, "%s needs a login", call.Name())
	case !slices.Contains(tags, catalog.AdministratorTag) || !slices.Contains(tags, catalog.KafkaAlterTag):
		return refuse(clusterAuthorizationFailed, "%s needs the tags %s and %s, which an administrator grants with millrace user tags",
			call.Name(), catalog.AdministratorTag, catalog.KafkaAlterTag)
	}
	return nil
}

// describeScram lists the mechanisms and rounds of the named users, or else of all who have keys.
func (h *handlers) describeScram(q *kmsg.DescribeUserSCRAMCredentialsRequest, a *kmsg.DescribeUserSCRAMCredentialsResponse) {
	if err := h.checkManagesUsers(kmsg.DescribeUserSCRAMCredentials); err != nil {
		a.ErrorCode = codeOf(err, requestTimedOut)
		a.ErrorMessage = messageOf(err)
		return
	}
	view := h.client.Directory().View()
	var names mentions
	for _, u := range q.Users {
		names.add(u.Name)
	}
	if len(q.Users) == 0 {
		for u := range view.Users() {
			if scram.HasKeys(u.Hash) {
				names.add(u.Name)
			}
		}
	}
	for _, name := range names.inOrder {
		result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
		switch u, exists := view.User(name); {
		case names.times[name] > 1:
			result.ErrorCode = duplicateResource
		case !exists || !scram.HasKeys(u.Hash):
			result.ErrorCode = resourceNotFound
		default:
			result.CredentialInfos = describeKeys(u.Credentials())
		}
		a.Results = append(a.Results, result)
	}
}

func describeKeys(c scram.Credentials) (list []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo) {
	for _, m := range c.Mechanisms() {
		keys, _ := c.KeysOf(m)
		list = append(list, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{Mechanism: m.Number(), Iterations: int32(keys.Rounds)})
	}
	return list
}

// mentions counts how often a request names each user. Its answer has each once.
type mentions struct {
	inOrder []string
	times   map[string]int
}

func (m *mentions) add(name string) {
	if m.times == nil {
		m.times = map[string]int{}
	}
	if m.times[name]++; m.times[name] == 1 {
		m.inOrder = append(m.inOrder, name)
	}
}

// alterScram makes one change for each user. As on Kafka, a request may name a user only once.
func (h *handlers) alterScram(q *kmsg.AlterUserSCRAMCredentialsRequest, a *kmsg.AlterUserSCRAMCredentialsResponse) {
	var names mentions
	changes := map[string]keysChange{}
	for _, d := range q.Deletions {
		names.add(d.Name)
		changes[d.Name] = keysChange{mechanism: d.Mechanism}
	}
	for i, u := range q.Upsertions {
		names.add(u.Name)
		changes[u.Name] = keysChange{mechanism: u.Mechanism, set: &q.Upsertions[i]}
	}
	remainingErr := h.checkManagesUsers(kmsg.AlterUserSCRAMCredentials) // of all users that are still to come
	if remainingErr != nil {
		h.client.Warn(remainingErr)
	}
	for _, name := range names.inOrder {
		err := remainingErr
		if err == nil && names.times[name] > 1 {
			err = refuse(duplicateResource, "a request can change a user only once")
		} else if err == nil {
			err = h.changeKeys(name, changes[name])
		}
		code := codeOf(err, requestTimedOut)
		if code == requestTimedOut { // each further user would wait as long
			remainingErr = err
		}
		a.Results = append(a.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: name, ErrorCode: code, ErrorMessage: messageOf(err)})
	}
}

// keysChange is what a request asks for one user.
type keysChange struct {
	mechanism int8
	set       *kmsg.AlterUserSCRAMCredentialsRequestUpsertion // nil deletes
}

func (k keysChange) command(name string) (*catalog.ChangeScramKeys, error) {
	m := scram.Numbered(k.mechanism)
	switch {
	case name == "" || !utf8.ValidString(name): // the command's JSON would turn that into another user's name
		return nil, refuse(unacceptableCredential, "the user's name is empty, or is not UTF-8")
	case m == "":
		return nil, refuse(unsupportedSASLMechanism, "the mechanism is neither %s nor %s", scram.SHA256, scram.SHA512)
	case k.set == nil:
		return &catalog.ChangeScramKeys{Name: name, Delete: m}, nil
	}
	keys, err := scram.FromSalted(m, int(k.set.Iterations), k.set.Salt, k.set.SaltedPassword)
	if err != nil {
		return nil, refuse(unacceptableCredential, "%v", err)
	}
	return &catalog.ChangeScramKeys{Name: name, Set: keys.Text()}, nil
}

func (h *handlers) changeKeys(name string, change keysChange) error {
	command, err := change.command(name)
	if err != nil {
		return err
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	switch err = h.client.Directory().Change(ctx, command); {
	case errors.Is(err, catalog.ErrUserMissing):
		return errNoKeys
	case errors.Is(err, catalog.ErrBadArgument):
		return refuse(unacceptableCredential, "%v", err)
	case errors.Is(err, catalog.ErrUnsafe):
		return refuse(policyViolation, "%v", err)
	case errors.Is(err, catalog.ErrOldMember):
		return refuse(unsupportedVersion, "%v", err)
	}
	return err
}
