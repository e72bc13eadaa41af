package compress

import (
	"errors"
	"runtime"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// Callers reserve memory by a sub-batch's size, so a frame's window must not decide what unpacking allocates.
func TestUnpack_ignoresTheWindow(t *testing.T) {
	frame := []byte("\x28\xb5\x2f\xfd\x00\x80\x29\x00\x00hello") // a window of 64 MiB, and one raw block
	var u Unpacker
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	plain, err := u.Unpack(chunk.CompressionZstd, frame, 5)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || string(plain) != "hello" || allocated > 1<<20 {
		t.Errorf("%q in %d bytes: %v", plain, allocated, err)
	}
	for _, size := range []int{0, 4, 6} {
		if _, err := u.Unpack(chunk.CompressionZstd, frame, size); !errors.Is(err, ErrBadData) {
			t.Errorf("a declared size of %d bytes: %v", size, err)
		}
	}
}
