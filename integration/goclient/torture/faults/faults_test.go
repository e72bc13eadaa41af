//go:build linux

package faults

import (
	"path/filepath"
	"testing"
)

// The test calls only the guard, so a wrong guard can't harm the host.
func TestDisk_refusesAFolderOfTheHost(t *testing.T) {
	dir := t.TempDir()
	if file, err := (&disk{dir: dir, image: filepath.Join(dir, "image")}).open(); err == nil {
		file.Close()
		t.Error("a folder without a loop device counts as a node's disk")
	}
}

func TestPlan_Validate(t *testing.T) {
	for round, valid := range map[string]bool{
		"cut-leader+kill-leader": true,
		"kill":                   false,
		"lying-disk+kill-leader": false, // could destroy committed messages
		"cut-all+cut-leader":     false,
		"power-loss":             false, // needs root
	} {
		if err := (Plan{Nodes: 3, Rounds: []string{round}}).Validate(); (err == nil) != valid {
			t.Errorf("%s: %v", round, err)
		}
	}
}
