//go:build !unix

package objects

import "io/fs"

// share does nothing where files inherit their permissions.
func (*folder) share(string, fs.FileMode) {}
