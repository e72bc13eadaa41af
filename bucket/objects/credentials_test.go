package objects

import (
	"strings"
	"testing"
)

func FuzzCredentials(f *testing.F) {
	f.Add("aws_access_key_id=a\naws_secret_access_key=b")
	f.Fuzz(func(t *testing.T, text string) {
		v, ok := parseCredentials(text)
		if ok && (!strings.Contains(text, v.AccessKeyID) || strings.Contains(v.AccessKeyID+v.SecretAccessKey+v.SessionToken, "\n")) {
			t.Errorf("%q gives %+v", text, v)
		}
	})
}
