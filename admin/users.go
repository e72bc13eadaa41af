package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// Who may do what: virtual hosts, users and their permissions. Passwords come in
// and never go out, nor do their hashes.

// Secret is how a new user proves to be it: by a password, by one whose hash comes
// from elsewhere, or, with all empty, by a certificate alone.
type Secret struct {
	Password string `json:"password,omitempty"`
	// Hash is base64 of salt and sum, made by Algorithm:
	// rabbit_password_hashing_sha256 (the default) or rabbit_password_hashing_sha512.
	Hash      string `json:"password_hash,omitempty"`
	Algorithm string `json:"hashing_algorithm,omitempty"`
}

// NewUser is the body of a create.
type NewUser struct {
	Name string   `json:"name"`
	Tags []string `json:"tags"`
	Secret
}

// UserTags is the body of a change of tags.
type UserTags struct {
	Tags []string `json:"tags"`
}

// User is somebody who may log in.
type User struct {
	Name string   `json:"name"`
	Tags []string `json:"tags"`
	// Password: one is set; else a certificate alone lets him in.
	Password bool     `json:"password"`
	VHosts   []string `json:"vhosts"` // to which there are permissions
	Limits   Limits   `json:"limits,omitempty"`
}

// Permission is what a user may do in a virtual host: regular expressions that are
// searched in names of streams and super streams. An empty one allows nothing.
type Permission struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// Patterns is the body of a change of permissions.
type Patterns struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// NewVHost is the body of a create.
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
}

func (s *Server) accessRoutes() []route {
	return []route{
		{"GET", "/api/v1/vhosts", Tenant, here, (*Server).listVHosts},
		{"POST", "/api/v1/vhosts", Administrator, here, (*Server).createVHost},
		{"DELETE", "/api/v1/vhosts/{vhost}", Administrator, here, (*Server).deleteVHost},
		{"GET", "/api/v1/users", Administrator, here, (*Server).listUsers},
		{"POST", "/api/v1/users", Administrator, here, (*Server).createUser},
		{"DELETE", "/api/v1/users/{user}", Administrator, here, (*Server).deleteUser},
		{"PUT", "/api/v1/users/{user}/password", Administrator, here, (*Server).setPassword},
		{"PUT", "/api/v1/users/{user}/tags", Administrator, here, (*Server).setTags},
		{"GET", "/api/v1/permissions", Administrator, here, (*Server).listPermissions},
		{"PUT", "/api/v1/permissions/{vhost}/{user}", Administrator, here, (*Server).setPermission},
		{"DELETE", "/api/v1/permissions/{vhost}/{user}", Administrator, here, (*Server).clearPermission},
	}
}

// listVHosts lists the virtual hosts that the caller may see. Users' names are for
// administrators.
func (s *Server) listVHosts(w http.ResponseWriter, req *http.Request) error {
	in := s.scope(req)
	vhosts, err := in.vhosts(req)
	if err != nil {
		return err
	}
	list := []VHost{}
	for _, v := range vhosts {
		out := VHost{
			Name: v.Name, Created: time.UnixMilli(int64(v.Created)).UTC(), Users: []string{},
			Streams: in.view.StreamCountIn(v.Name), Limits: LimitsOf(v.Limits),
		}
		for range in.view.SuperStreamsOf(v.Name) {
			out.SuperStreams++
		}
		for p := range in.view.PermissionsIn(v.Name) {
			if in.access || p.User == in.user {
				out.Users = append(out.Users, p.User)
			}
		}
		list = append(list, out)
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func (s *Server) createVHost(w http.ResponseWriter, req *http.Request) error {
	var body NewVHost
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	if err := s.metadata.CreateVHost(req.Context(), caller(req), body.Name); err != nil {
		return err
	}
	s.log.Info("virtual host created", "vhost", body.Name, "by", caller(req))
	w.WriteHeader(http.StatusCreated)
	return nil
}

func (s *Server) deleteVHost(w http.ResponseWriter, req *http.Request) error {
	name := pathName(req, "vhost")
	if err := s.metadata.DeleteVHost(req.Context(), name); err != nil {
		return err
	}
	s.log.Info("virtual host deleted with its streams", "vhost", name, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listUsers(w http.ResponseWriter, _ *http.Request) error {
	view := s.metadata.View()
	vhosts := map[string][]string{} // by user
	for p := range view.Permissions() {
		vhosts[p.User] = append(vhosts[p.User], p.VHost)
	}
	list := []User{}
	for u := range view.Users() {
		list = append(list, User{
			Name: u.Name, Tags: append([]string{}, u.Tags...), Password: u.Hash != "", VHosts: append([]string{}, vhosts[u.Name]...),
			Limits: LimitsOf(u.Limits),
		})
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func (s *Server) createUser(w http.ResponseWriter, req *http.Request) error {
	var body NewUser
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	if err := checkTags(body.Tags); err != nil {
		return err
	}
	if err := s.metadata.CreateUser(req.Context(), body.Name, body.Secret, body.Tags); err != nil {
		return err
	}
	s.log.Info("user created", "user", body.Name, "tags", strings.Join(body.Tags, ","), "by", caller(req))
	w.WriteHeader(http.StatusCreated)
	return nil
}

func (s *Server) deleteUser(w http.ResponseWriter, req *http.Request) error {
	name := pathName(req, "user")
	if err := KeepAdministrator(s.metadata.View(), name, nil); err != nil {
		return err
	}
	if err := s.metadata.DeleteUser(req.Context(), name); err != nil {
		return err
	}
	s.log.Info("user deleted", "user", name, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) setPassword(w http.ResponseWriter, req *http.Request) error {
	var body Secret
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	name := pathName(req, "user")
	if err := s.metadata.SetPassword(req.Context(), name, body); err != nil {
		return err
	}
	s.log.Info("password changed", "user", name, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) setTags(w http.ResponseWriter, req *http.Request) error {
	var body UserTags
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	if err := checkTags(body.Tags); err != nil {
		return err
	}
	name := pathName(req, "user")
	if err := KeepAdministrator(s.metadata.View(), name, body.Tags); err != nil {
		return err
	}
	if err := s.metadata.SetTags(req.Context(), name, body.Tags); err != nil {
		return err
	}
	s.log.Info("tags changed", "user", name, "tags", strings.Join(body.Tags, ","), "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func checkTags(tags []string) error {
	for _, tag := range tags {
		if !slices.Contains(Tags, tag) {
			return fmt.Errorf("%w: tag %q is none of %s", catalog.ErrBadArgument, tag, strings.Join(Tags, ", "))
		}
	}
	return nil
}

// KeepAdministrator refuses to leave a cluster without anybody who could change
// it, by a user that loses its tags but these, or goes.
func KeepAdministrator(view *catalog.State, name string, tags []string) error {
	user, ok := view.User(name)
	if !ok || !slices.Contains(user.Tags, administratorTag) || slices.Contains(tags, administratorTag) {
		return nil
	}
	for u := range view.Users() {
		if u.Name != name && slices.Contains(u.Tags, administratorTag) {
			return nil
		}
	}
	return fmt.Errorf("%w: %q is the last administrator; nobody could change anything any more", catalog.ErrUnsafe, name)
}

// listPermissions lists those of one virtual host (?vhost=), of one user (?user=),
// or all.
func (s *Server) listPermissions(w http.ResponseWriter, req *http.Request) error {
	view, query := s.metadata.View(), req.URL.Query()
	if query.Has("vhost") {
		if _, ok := view.VHost(query.Get("vhost")); !ok {
			return fmt.Errorf("%w: %q", catalog.ErrVHostMissing, query.Get("vhost"))
		}
	}
	if query.Has("user") {
		if _, ok := view.User(query.Get("user")); !ok {
			return fmt.Errorf("%w: %q", catalog.ErrUserMissing, query.Get("user"))
		}
	}
	list := []Permission{}
	for p := range view.Permissions() {
		if query.Has("vhost") && p.VHost != query.Get("vhost") || query.Has("user") && p.User != query.Get("user") {
			continue
		}
		list = append(list, Permission{User: p.User, VHost: p.VHost, Configure: p.Configure, Write: p.Write, Read: p.Read})
	}
	writeJSON(w, http.StatusOK, list)
	return nil
}

func (s *Server) setPermission(w http.ResponseWriter, req *http.Request) error {
	var body Patterns
	if err := readJSON(w, req, &body); err != nil {
		return err
	}
	vhost, user := pathName(req, "vhost"), pathName(req, "user")
	err := s.metadata.SetPermission(req.Context(), Permission{User: user, VHost: vhost, Configure: body.Configure, Write: body.Write, Read: body.Read})
	if err != nil {
		return err
	}
	s.log.Info("permission set", "user", user, "vhost", vhost, "configure", body.Configure, "write", body.Write, "read", body.Read, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) clearPermission(w http.ResponseWriter, req *http.Request) error {
	vhost, user := pathName(req, "vhost"), pathName(req, "user")
	if err := s.metadata.ClearPermission(req.Context(), vhost, user); err != nil {
		return err
	}
	s.log.Info("permission cleared", "user", user, "vhost", vhost, "by", caller(req))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// passwordBytesMax bounds a password: what a client may send before it is let in
// is a frame of 8 KiB.
const passwordBytesMax = 4 << 10

// Stored is what is stored of a secret; "" is none, so that a certificate alone
// lets the user in.
func (s Secret) Stored() (string, error) {
	switch {
	case s.Password != "" && s.Hash != "":
		return "", fmt.Errorf("%w: a password or a hash, not both", catalog.ErrBadArgument)
	case s.Hash != "":
		algorithm := s.Algorithm
		if algorithm == "" {
			algorithm = "rabbit_password_hashing_sha256"
		}
		hash, err := cluster.ImportHash(algorithm, s.Hash)
		if errors.Is(err, cluster.ErrBadHash) {
			err = fmt.Errorf("%w: %w", catalog.ErrBadArgument, err)
		}
		return hash, err
	case s.Password == "":
		return "", nil
	case len(s.Password) > passwordBytesMax:
		return "", fmt.Errorf("%w: the password has %d bytes, at most %d are allowed", catalog.ErrBadArgument, len(s.Password), passwordBytesMax)
	}
	for _, b := range []byte(s.Password) {
		if b == 0 {
			return "", fmt.Errorf("%w: the password has a zero byte, which no client can send", catalog.ErrBadArgument)
		}
	}
	return cluster.HashPassword([]byte(s.Password)), nil
}
