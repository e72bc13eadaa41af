//go:build !unix

package socket

type socketReader struct{}

func (r *Reader) read() (int, error) { return r.readPortable() }
