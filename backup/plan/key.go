package plan

import (
	"cmp"
	"net/url"
	"strings"
)

// Key names something inside a virtual host.
type Key struct{ VHost, Name string }

// KeyOf returns a Key.
func KeyOf(vhost, name string) Key { return Key{vhost, name} }

// fullName identifies a stream in one word. The virtual host is escaped, because both names may contain a slash.
func (k Key) fullName() string { return url.PathEscape(k.VHost) + "/" + k.Name }

// ShortName is the word for a stream in a flag. It omits the default virtual host where that is unambiguous.
func (k Key) ShortName() string {
	if k.VHost == "/" && !strings.Contains(k.Name, "/") {
		return k.Name
	}
	return k.fullName()
}

// IsCalled reports whether a flag's value, which is NAME or VHOST/NAME, means k.
func (k Key) IsCalled(word string) bool { return word == k.ShortName() || word == k.fullName() }

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.VHost, other.VHost), cmp.Compare(k.Name, other.Name))
}

// IndexBy returns the items of a list by their keys. Of two with the same key, the later one wins.
func IndexBy[K comparable, V any](list []V, keyOf func(V) K) map[K]V {
	index := make(map[K]V, len(list))
	for _, v := range list {
		index[keyOf(v)] = v
	}
	return index
}
