package admin

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/admin/pcre"
	"github.com/millrace/millrace/cluster/catalog"
)

// TopicPermission limits the keys that a user may use with a topic exchange.
type TopicPermission struct {
	User  string `json:"user"`
	VHost string `json:"vhost"`
	TopicPatterns
}

// TopicPatterns is the request to set a TopicPermission. Each regular expression is searched for in
// a key, and may have the variables {username} and {vhost}.
type TopicPatterns struct {
	Exchange string `json:"exchange"`
	Write    string `json:"write"` // for routing keys
	Read     string `json:"read"`  // for binding keys
}

// Command returns the command that sets the topic permission. It translates PCRE patterns.
func (t TopicPermission) Command() (_ *catalog.SetTopicPermission, err error) {
	p := catalog.TopicPermission{VHost: t.VHost, User: t.User, Exchange: t.Exchange, Keys: catalog.KeyPatterns{Write: t.Write, Read: t.Read}}
	re2 := p.Expanded()
	if re2.Write, err = pcre.Translate(re2.Write); err != nil {
		return nil, fmt.Errorf("%w: write %w", catalog.ErrBadArgument, err)
	}
	if re2.Read, err = pcre.Translate(re2.Read); err != nil {
		return nil, fmt.Errorf("%w: read %w", catalog.ErrBadArgument, err)
	}
	if re2 != p.Expanded() {
		p.Translated = re2
	}
	return &catalog.SetTopicPermission{Permission: p}, nil
}

// listTopicPermissions lists all topic permissions. ?vhost= and ?user= narrow the list.
func (usersAPI) listTopicPermissions(r *Request) (any, error) {
	selects, err := permissionFilter(r)
	if err != nil {
		return nil, err
	}
	list := []TopicPermission{}
	for p := range r.View.TopicPermissions() {
		if selects(p.VHost, p.User) {
			list = append(list, TopicPermission{p.User, p.VHost, TopicPatterns{p.Exchange, p.Keys.Write, p.Keys.Read}})
		}
	}
	return list, nil
}

// setTopicPermission refuses a topic permission that would limit nothing.
func (a usersAPI) setTopicPermission(r *Request, p TopicPatterns) (any, error) {
	vhost := r.PathValue("vhost")
	user := r.PathValue("user")
	if x, exists := r.View.Exchange(vhost, p.Exchange); p.Exchange == "" || exists && x.Traits.Kind() != catalog.Topic {
		return nil, fmt.Errorf("%w: %q is not a topic exchange, so its keys can't be limited", catalog.ErrBadArgument, p.Exchange)
	}
	command, err := TopicPermission{user, vhost, p}.Command()
	if err == nil {
		err = r.forbidReplacing(r.View, command, &command.OnlyNew)
	}
	if err != nil {
		return nil, err
	}
	return nil, a.checkAndPropose(r, vhost, command)
}

func (a usersAPI) checkAndPropose(r *Request, vhost string, command catalog.Body) error {
	if err := r.Check(vhost, command); err != nil {
		return err
	}
	result, err := a.cluster.Propose(r.Context(), command)
	return cmp.Or(err, result.Err())
}

func (a usersAPI) clearTopicPermission(r *Request) (any, error) {
	if !r.URL.Query().Has("exchange") {
		return nil, fmt.Errorf("%w: exchange is missing", ErrBadQuery)
	}
	vhost := r.PathValue("vhost")
	user := r.PathValue("user")
	exchange := r.Query("exchange")
	return nil, a.checkAndPropose(r, vhost, &catalog.ClearTopicPermissions{VHost: vhost, User: user, Exchange: &exchange})
}
