package usertext

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"10": 10 * time.Second, "0": 0, "0.5": 500 * time.Millisecond, "-1": -time.Second, "1,000": 1000 * time.Second, "1_000": 1000 * time.Second,
		"250ms": 250 * time.Millisecond, "1h30m": 90 * time.Minute, "168h0m0s": 7 * day, "1.5h": 90 * time.Minute, "-1s": -time.Second, ".5s": 500 * time.Millisecond, "10us": 10 * time.Microsecond, "10µs": 10 * time.Microsecond,
		" 10 S ": 10 * time.Second, "5 minutes": 5 * time.Minute, "2 Hours 30 mins": 150 * time.Minute, "7D": 7 * day, "2w": 14 * day, "1M": 30 * day, "1m": time.Minute, "1Y": 365 * day, "1 month": 30 * day, "060m": time.Hour,
		"292Y": 292 * 365 * day,
	} {
		if got, ok := Duration(text); !ok || got != want {
			t.Errorf("%q is %v (%v), want %v", text, got, ok, want)
		}
	}
	for _, text := range []string{"", " ", "-", "soon", "s", "1x", "5ss", "1h 30", "1,5s", "1.5.5s", "1h-30m", "300Y", "200Y200Y", "10000000000", "99999999999999999999s", "10 s."} {
		if got, ok := Duration(text); ok {
			t.Errorf("%q is %v, want it refused", text, got)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1048576": 1 << 20, "1,048,576": 1 << 20, "9223372036854775807": math.MaxInt64,
		"2GB": 2e9, "2gb": 2e9, "2G": 2e9, "2 GiB": 2 << 30, "2gi": 2 << 30, "1.5 MB": 1.5e6, ".5kB": 500, "0.1GB": 1e8, "500 B": 500, "7 bytes": 7, " 20KB ": 20e3, "1TiB": 1 << 40,
	} {
		if got, ok := Size(text); !ok || got != want {
			t.Errorf("%q is %d (%v), want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "GB", "-1", "1,5GB", "10,00GB", "1.5", "2GBB", "2 G B", "9223372036854775808", "9EiB", "99999999999999999999"} {
		if got, ok := Size(text); ok {
			t.Errorf("%q is %d, want it refused", text, got)
		}
	}
}

func TestSizeText_isReadBack(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 7: "7", 1000: "1kB", 4096: "4KiB", 2 << 30: "2GiB", 2e9: "2GB", 1<<20 + 1: "1048577"} {
		text := SizeText(n)
		if got, ok := Size(text); text != want || got != n || !ok {
			t.Errorf("%d is %q, want %q, and read back it is %d", n, text, want, got)
		}
	}
}

func TestWhole(t *testing.T) {
	for text, want := range map[string]int64{"5552": 5552, "05552": 5552, "0x15B0": 5552, "0b11": 3, "0o17": 15, "1_500": 1500, "1,500": 1500, "1500.0": 1500, " 7 ": 7, "+7": 7, "-7": -7, "0": 0} {
		if got, ok := Whole(text); !ok || got != want {
			t.Errorf("%q is %d (%v), want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "many", "1.5", "1,50", "7s", "1 000", "--7", "- 7", "0x", "99999999999999999999", "٧"} {
		if got, ok := Whole(text); ok {
			t.Errorf("%q is %d, want it refused", text, got)
		}
	}
}

func TestList(t *testing.T) {
	for text, want := range map[string][]string{
		"": nil, " , ": nil, "a": {"a"}, "a:1, b:1": {"a:1", "b:1"}, " a ,, b\n": {"a", "b"}, "a,\nb": {"a", "b"}, `"a,b", c`: {"a,b", "c"}, `o"neil,b`: {`o"neil`, "b"}, "a b": {"a b"},
	} {
		if got := List(text); !slices.Equal(got, want) {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}
