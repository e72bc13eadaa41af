//go:build cases

package management

import "strings"

// odd are names that mean something else to paths, queries, shells or JSON. The
// last can only be references.
var odd = []string{
	"..", ".", "a/..", "//", "%2F", "a b+c?d#e;f&g=h", `"größe"|{x}`, strings.Repeat("long", 63), "\xff",
}
