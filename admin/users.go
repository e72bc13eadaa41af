package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/cluster/password/scram"
)

// Secret is a password, or a hash imported from RabbitMQ. A user with an empty Secret can
// log in with a certificate only. No answer ever contains a password or a hash.
type Secret struct {
	Password string `json:"password,omitempty"`
	// Hash is the base64 of salt and digest. Algorithm is rabbit_password_hashing_sha256
	// (the default), rabbit_password_hashing_sha512 or rabbit_password_hashing_pbkdf2_sha256.
	Hash      string `json:"password_hash,omitempty"`
	Algorithm string `json:"hashing_algorithm,omitempty"`
	// Scram also makes the keys with which Kafka's clients log in by SCRAM. It needs Password.
	Scram bool `json:"scram,omitempty"`
}

// passwordBytesMax keeps a password within the 8 KiB frame that a client may send before
// it has logged in.
const passwordBytesMax = 4 << 10

// Stored returns the hash to store in the catalog. It is "" for an empty Secret.
func (s Secret) Stored() (string, error) { return s.Replacing("") }

// Replacing is Stored for a user who has a hash already. A password renews that user's SCRAM keys, and anything else
// drops them, so they never outlast the old password.
func (s Secret) Replacing(old string) (string, error) {
	switch {
	case s.Scram && s.Password == "":
		return "", fmt.Errorf("%w: SCRAM keys can be made only from a password", catalog.ErrBadArgument)
	case s.Password != "" && s.Hash != "":
		return "", fmt.Errorf("%w: give a password or a hash, not both", catalog.ErrBadArgument)
	case s.Hash != "":
		hash, err := password.Import(cmp.Or(s.Algorithm, "rabbit_password_hashing_sha256"), s.Hash)
		if errors.Is(err, password.ErrBadHash) {
			err = fmt.Errorf("%w: %w", catalog.ErrBadArgument, err)
		}
		return hash, err
	case s.Password == "":
		return "", nil
	case len(s.Password) > passwordBytesMax:
		return "", fmt.Errorf("%w: the password has %d bytes, at most %d are allowed", catalog.ErrBadArgument, len(s.Password), passwordBytesMax)
	case strings.ContainsRune(s.Password, 0):
		return "", fmt.Errorf("%w: the password has a zero byte, which no client can send", catalog.ErrBadArgument)
	}
	mechanisms := scram.Read(old).Mechanisms()
	if s.Scram {
		mechanisms = scram.Mechanisms
	}
	return scram.Credentials{Hash: password.Hash([]byte(s.Password)), Keys: password.Keys([]byte(s.Password), mechanisms)}.Text(), nil
}

// NewUser is the request to create a user.
type NewUser struct {
	Name string   `json:"name"`
	Tags []string `json:"tags"`
	Secret
}

// UserTags is the request to replace a user's tags.
type UserTags struct {
	Tags []string `json:"tags"`
}

// User is somebody who may log in.
type User struct {
	Name     string            `json:"name"`
	Tags     []string          `json:"tags"`
	Password bool              `json:"password"`        // false if the user needs a certificate, or SCRAM
	Scram    []scram.Mechanism `json:"scram,omitempty"` // for which the user has keys
	VHosts   []string          `json:"vhosts"`          // in which the user has a permission
	Limits   Limits            `json:"limits,omitempty"`
}

// Permission is what a user may do in a virtual host. Each regular expression is searched
// for in the names of streams and super streams. An empty one allows nothing.
type Permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
	// Groups is searched for in the ids of Kafka groups. A permission without it allows all.
	Groups catalog.GroupPattern `json:"groups,omitempty"`
}

// LimitsGroups reports whether the permission keeps its user out of any Kafka group.
func (p Permission) LimitsGroups() bool {
	return p.Groups.Limits() && !catalog.WritesEveryGroup(p.Write)
}

// Patterns is the request to set a Permission.
type Patterns struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
	// Without Groups, an existing permission keeps its pattern, and a new one allows the group of the user's name.
	Groups catalog.GroupPattern `json:"groups,omitempty"`
}

// NewVHost is the request to create a virtual host.
type NewVHost struct {
	Name string `json:"name"`
}

// VHost is a name space for streams.
type VHost struct {
	Name         string    `json:"name"`
	Created      time.Time `json:"created"`
	Streams      int       `json:"streams"`
	SuperStreams int       `json:"super_streams"`
	Users        []string  `json:"users"` // with permissions in it
	Limits       Limits    `json:"limits,omitempty"`
	Description  string    `json:"description,omitempty"`
	Protected    bool      `json:"protected,omitempty"` // from deletion
}

// usersAPI shows and changes virtual hosts, users and permissions.
type usersAPI struct{ cluster *cluster.Cluster }

func (a usersAPI) routes() []Route {
	return []Route{
		{"GET", "/api/v1/vhosts", Tenant, here, a.listVHosts},
		{"POST", "/api/v1/vhosts", Administrator, here, withBody(a.createVHost)},
		{"DELETE", "/api/v1/vhosts/{vhost}", Administrator, here, a.deleteVHost},
		{"PUT", "/api/v1/vhosts/{vhost}/protection", Administrator, here, Protection(a.cluster, true)},
		{"DELETE", "/api/v1/vhosts/{vhost}/protection", Administrator, here, Protection(a.cluster, false)},
		{"GET", "/api/v1/users", Administrator, here, a.listUsers},
		{"POST", "/api/v1/users", Administrator, here, withBody(a.createUser)},
		{"DELETE", "/api/v1/users/{user}", Administrator, here | previews, a.deleteUser},
		{"PUT", "/api/v1/users/{user}/password", Administrator, here, withBody(a.setPassword)},
		{"PUT", "/api/v1/users/{user}/tags", Administrator, here | previews, withBody(a.setTags)},
		{"GET", "/api/v1/permissions", Administrator, here, a.listPermissions},
		{"PUT", "/api/v1/permissions/{vhost}/{user}", Administrator, here | previews, withBody(a.setPermission)},
		{"DELETE", "/api/v1/permissions/{vhost}/{user}", Administrator, here | previews, a.clearPermission},
		{"GET", "/api/v1/topic-permissions", Administrator, here, a.listTopicPermissions},
		{"PUT", "/api/v1/topic-permissions/{vhost}/{user}", Administrator, here | previews, withBody(a.setTopicPermission)},
		{"DELETE", "/api/v1/topic-permissions/{vhost}/{user}", Administrator, here | previews, a.clearTopicPermission},
	}
}

// listVHosts shows the names of other users to administrators only.
func (usersAPI) listVHosts(r *Request) (any, error) {
	vhosts, err := r.VHosts()
	if err != nil {
		return nil, err
	}
	list := []VHost{}
	for _, v := range vhosts {
		out := VHost{Name: v.Name, Created: timeOf(v.Created), Users: []string{}, Streams: r.View.StreamCountIn(v.Name), Limits: LimitsOf(v.Limits)}
		out.Description = v.Metadata.Description
		out.Protected = v.Metadata.Protected
		for range r.View.SuperStreamsOf(v.Name) {
			out.SuperStreams++
		}
		for p := range r.View.PermissionsIn(v.Name) {
			if r.IsAdministrator || p.User == r.User {
				out.Users = append(out.Users, p.User)
			}
		}
		list = append(list, out)
	}
	return list, nil
}

func (a usersAPI) createVHost(r *Request, body NewVHost) (any, error) {
	return Reply{Status: http.StatusCreated}, a.cluster.CreateVHost(r.Context(), r.User, body.Name)
}

func (a usersAPI) deleteVHost(r *Request) (any, error) {
	name := r.PathValue("vhost")
	finality, err := r.finality()
	if err != nil {
		return nil, err
	}
	err = a.cluster.DeleteVHost(r.Context(), name, finality)
	return nil, r.erased(finality, err)
}

// Protection returns a handler that protects the path's virtual host from deletion, or ends that.
func Protection(c *cluster.Cluster, protected bool) Handler {
	return func(r *Request) (any, error) {
		name := r.PathValue("vhost")
		result, err := c.Propose(r.Context(), &catalog.UpdateVHostMetadata{Name: name, Change: catalog.MetadataChange{Protected: &protected}})
		return nil, cmp.Or(err, result.Err())
	}
}

func (usersAPI) listUsers(r *Request) (any, error) {
	vhosts := map[string][]string{} // by user
	for p := range r.View.Permissions() {
		vhosts[p.User] = append(vhosts[p.User], p.VHost)
	}
	list := []User{}
	for u := range r.View.Users() {
		credentials := u.Credentials()
		list = append(list, User{
			Name: u.Name, Tags: orEmpty(u.Tags), Password: credentials.HasPassword(), Scram: credentials.Mechanisms(),
			VHosts: orEmpty(vhosts[u.Name]), Limits: LimitsOf(u.Limits),
		})
	}
	return list, nil
}

func (a usersAPI) createUser(r *Request, body NewUser) (any, error) {
	if err := checkTags(body.Tags); err != nil {
		return nil, err
	}
	if _, exists := r.View.User(body.Name); exists { // check before the expensive hash
		return nil, fmt.Errorf("%w: %q", catalog.ErrUserExists, body.Name)
	}
	hash, err := body.Stored()
	if err != nil {
		return nil, err
	}
	return Reply{Status: http.StatusCreated}, a.cluster.CreateUser(r.Context(), catalog.User{Name: body.Name, Hash: hash, Tags: slices.Sorted(slices.Values(body.Tags))})
}

func (a usersAPI) deleteUser(r *Request) (any, error) {
	name := r.PathValue("user")
	if err := r.Check("", &catalog.DeleteUser{Name: name}); err != nil {
		return nil, err
	}
	return nil, a.cluster.DeleteUser(r.Context(), name)
}

func (a usersAPI) setPassword(r *Request, body Secret) (any, error) {
	user, err := findUser(r.View, r.PathValue("user"))
	if err != nil {
		return nil, err
	}
	hash, err := body.Replacing(user.Hash)
	if err != nil {
		return nil, err
	}
	return nil, a.cluster.ChangeUser(r.Context(), user.Name, &hash, nil)
}

func (a usersAPI) setTags(r *Request, body UserTags) (any, error) {
	name := r.PathValue("user")
	added := slices.Clone(body.Tags)
	if user, ok := r.View.User(name); ok { // one of RabbitMQ's tools may have given it a tag that means nothing here
		added = slices.DeleteFunc(added, func(tag string) bool { return slices.Contains(user.Tags, tag) })
	}
	if err := checkTags(added); err != nil {
		return nil, err
	}
	tags := orEmpty(slices.Sorted(slices.Values(body.Tags))) // the command would encode nil as "no change"
	if err := r.Check("", &catalog.ChangeUser{Name: name, Tags: &tags}); err != nil {
		return nil, err
	}
	return nil, a.cluster.ChangeUser(r.Context(), name, nil, &tags)
}

func findUser(view *catalog.State, name string) (*catalog.User, error) {
	user, ok := view.User(name)
	if !ok {
		return nil, fmt.Errorf("%w: %q", catalog.ErrUserMissing, name)
	}
	return user, nil
}

func checkTags(tags []string) error {
	for _, tag := range tags {
		if !slices.Contains(Tags, tag) {
			return fmt.Errorf("%w: tag %q is none of %s", catalog.ErrBadArgument, tag, strings.Join(Tags, ", "))
		}
	}
	return nil
}

// permissionFilter reads ?vhost= and ?user=.
func permissionFilter(r *Request) (selects func(vhost, user string) bool, _ error) {
	query := r.URL.Query()
	if _, err := r.VHost(query.Get("vhost")); query.Has("vhost") && err != nil {
		return nil, err
	}
	if _, err := findUser(r.View, query.Get("user")); query.Has("user") && err != nil {
		return nil, err
	}
	return func(vhost, user string) bool {
		return (!query.Has("vhost") || vhost == query.Get("vhost")) && (!query.Has("user") || user == query.Get("user"))
	}, nil
}

// listPermissions lists all permissions. ?vhost= and ?user= narrow the list.
func (usersAPI) listPermissions(r *Request) (any, error) {
	selects, err := permissionFilter(r)
	if err != nil {
		return nil, err
	}
	list := []Permission{}
	for p := range r.View.Permissions() {
		if !selects(p.VHost, p.User) {
			continue
		}
		list = append(list, Permission{User: p.User, VHost: p.VHost, Configure: p.Configure, Write: p.Write, Read: p.Read, Groups: p.Groups})
	}
	return list, nil
}

func (a usersAPI) setPermission(r *Request, p Patterns) (any, error) {
	set := catalog.SetPermission{VHost: r.PathValue("vhost"), User: r.PathValue("user"), Configure: p.Configure, Write: p.Write, Read: p.Read}
	set.OwnGroupIfNew = r.View.Agreed() >= catalog.Release011
	set.Groups = r.View.KeptGroups(p.Groups)
	if err := r.forbidReplacing(r.View, &set, &set.OnlyNew); err != nil {
		return nil, err
	}
	if err := r.Check(set.VHost, &set); err != nil {
		return nil, err
	}
	return nil, a.cluster.SetPermission(r.Context(), set)
}

func (a usersAPI) clearPermission(r *Request) (any, error) {
	vhost := r.PathValue("vhost")
	user := r.PathValue("user")
	if err := r.Check(vhost, &catalog.ClearPermission{VHost: vhost, User: user}); err != nil {
		return nil, err
	}
	return nil, a.cluster.ClearPermission(r.Context(), vhost, user)
}
