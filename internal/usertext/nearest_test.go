package usertext

import "testing"

func TestNearest(t *testing.T) {
	candidates := []string{"frame_max", "frame_min", "größe"}
	for word, want := range map[string]string{
		"FRAME-MAX": "frame_max", "fram_max": "frame_max", "frame_mins": "frame_min",
		"grose": "größe", "frame": "", "": "",
	} {
		if got := Nearest(word, candidates, 2); got != want {
			t.Errorf("%q: got %q, want %q", word, got, want)
		}
	}
}
