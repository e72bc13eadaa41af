//go:build !linux

package pace

func yieldThread() {}
