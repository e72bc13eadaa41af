package config

import "testing"

func TestValidate_zeroSwitchesOff(t *testing.T) {
	c := Dev()
	c.DiskStallAfter = 0
	c.ReplicasReplaceAfter = 0
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
