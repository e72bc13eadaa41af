package usertext

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"strings"
	"testing"
)

// samplePEM returns a certificate and its key, each in DER and in PEM.
func samplePEM(t testing.TB) (certDER, keyDER, cert, key string) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	c, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	k, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return string(c), string(k), block("CERTIFICATE", c), block("PRIVATE KEY", k)
}

func TestReadPEM_asPeopleSaveIt(t *testing.T) {
	certDER, keyDER, cert, key := samplePEM(t)
	both := cert + key
	for _, row := range []struct{ name, file, want, says string }{
		{name: "joined with their marks", file: "\uFEFF" + cert + "\uFEFF" + key, want: both},
		{name: "below text in a code page", file: "name: M\xfcller\n" + cert, want: cert},
		{name: "with blanks at the ends of lines", file: strings.ReplaceAll(both, "\n", " \r\n"), want: both},
		{name: "a secret of Kubernetes", file: base64.StdEncoding.EncodeToString([]byte(both)) + "\n", want: both},
		{name: "with an old one commented out", file: strings.ReplaceAll("\n"+key, "\n", "\n# ") + "\n" + cert, want: cert},
		{name: "a certificate in DER", file: certDER, want: cert},
		{name: "a key in DER", file: keyDER, want: key},
		{name: "joined without a line break", file: strings.TrimSpace(key) + cert, says: "line 1: the PEM block is damaged"},
		{name: "appended by PowerShell", file: key + utf16Of("\uFEFF"+cert, binary.LittleEndian), says: "line 4: the text is not in UTF-8: it has a zero byte, as UTF-16"},
		{name: "appended to a file of PowerShell", file: utf16Of("\uFEFF"+cert, binary.LittleEndian) + key + strings.Repeat("\n", len(key)%2), says: "appended to UTF-16"},
		{name: "a string of JSON", file: `"` + strings.ReplaceAll(both, "\n", `\r\n`) + `"`, says: "on lines of their own"},
		{name: "echoed without quotes", file: strings.ReplaceAll(both, "\n", " "), says: "on lines of their own"},
		{name: "the last is indented", file: key + "  " + strings.ReplaceAll(cert, "\n", "\n  "), says: "line 4: the PEM block is damaged: copy all of it again, without indentation"},
		{name: "the last is truncated", file: key + cert[:100], says: "line 4: the PEM block is damaged"},
		{name: "the first is truncated", file: cert[:100] + "\n" + key, says: "line 1: the PEM block is damaged"},
		{name: "shortened", file: strings.Replace(key, "MC4", "M...", 1), says: "line 1: the PEM block is damaged"},
		{name: "with a header, for which package x509 skips it", file: strings.Replace(cert, "-\n", "-\nName: a\n", 1), says: "line 1: the PEM block is damaged"},
		{name: "only a zero", file: "\x00", says: "zero byte"},
		{name: "PKCS #12", file: "\x30\x82\x04\x00\x02\x01\x03\x30\x82", says: "openssl pkcs12"},
		{name: "a keystore", file: "\xfe\xed\xfe\xed\x00\x00\x00\x02", says: "Java keystore"},
	} {
		got, err := ReadPEM(write(t, row.file))
		if string(got) != row.want || (err != nil) != (row.says != "") || err != nil && !strings.Contains(err.Error(), row.says) {
			t.Errorf("%s: got %.40q and %v, want %q", row.name, got, err, row.says)
		}
	}
}

func TestOtherFormatsAreNamed(t *testing.T) {
	for file, says := range map[string]string{
		"\x1f\x8b\x08\x00\x00\x00":          "gzip",
		"\x28\xb5\x2f\xfd\x00":              "zstd",
		"\xfd7zXZ\x00\x00":                  "xz",
		"PK\x03\x04\x14\x00":                "zip",
		`{\rtf1\ansi a = 1}`:                "rich text",
		"\xff\xfe\x00\x00a\x00\x00\x00":     "UTF-32",
		"\x00\x00\xfe\xff\x00\x00\x00a\x00": "UTF-32",
	} {
		_, whole := Read(write(t, file), 1000)
		_, keys := ReadPEM(write(t, file))
		_, lines := io.ReadAll(NewReader(strings.NewReader(file)))
		for i, err := range []error{whole, keys, lines} {
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("reader %d says %v of %q, want %q", i, err, file, says)
			}
		}
	}
}

func TestExplainKey(t *testing.T) {
	_, _, cert, key := samplePEM(t)
	failure := errors.New("no key")
	for file, encrypted := range map[string]bool{
		key: false,
		cert + strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"):                            true,
		strings.Replace(key, "-\n", "-\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1): true,
	} {
		text, err := CleanPEM([]byte(file))
		if got := ExplainKey(text, failure); err != nil || strings.Contains(got.Error(), "passphrase") != encrypted {
			t.Errorf("%q: %v, %v", file, err, got)
		}
	}
}

// Clean text stays as it is.
func FuzzCleanPEM(f *testing.F) {
	_, keyDER, cert, key := samplePEM(f)
	f.Add([]byte(cert + key))
	f.Add([]byte(keyDER))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if clean, err := CleanPEM(raw); err == nil {
			if again, err := CleanPEM(clean); err != nil || !bytes.Equal(again, clean) {
				t.Errorf("%q became %q, and then %q: %v", raw, clean, again, err)
			}
		}
	})
}
