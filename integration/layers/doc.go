// Package layers tests the shape of the source: which package may import which, and
// whether the docs name files that exist. It reads the code and runs none of it.
package layers
