// Package layers tests the shape of the source: which package may import which, and
// whether the docs' links and file names lead somewhere. It reads the code and runs none of it.
package layers
