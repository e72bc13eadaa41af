//go:build !linux

package vfs

import (
	"errors"
	"os"
)

// supported is false, because only Linux tells whether another process has a file open.
func supported(string) bool { return false }

func exclusive(*os.File) error { return errors.ErrUnsupported }
