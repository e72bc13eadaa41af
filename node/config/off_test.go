package config

import "testing"

func TestValidate_zeroSwitchesOff(t *testing.T) {
	c := Dev()
	c.DiskStallAfter, c.ReplicasReplaceAfter = 0, 0
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
