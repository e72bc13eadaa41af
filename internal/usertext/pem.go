package usertext

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	pemMarker = regexp.MustCompile(`-----(BEGIN|END) ([A-Z0-9 #.]+)-----`)
	// withoutPadding drops what UTF-16, byte-order marks and no-break spaces add to ASCII. A joined
	// file can have them anywhere.
	withoutPadding = strings.NewReplacer("\x00", "", "\xFF", "", "\xFE", "", ByteOrderMark, "", "\xC2", "", "\xA0", "")
	unescaped      = strings.NewReplacer(`\r`, "", `\n`, "\n")
)

// ReadPEM reads a file of certificates and keys; see CleanPEM.
func ReadPEM(path string) ([]byte, error) {
	raw, err := read(path, PEMBytesMax)
	if err != nil {
		return nil, err
	}
	text, err := CleanPEM(raw)
	if err != nil {
		return nil, fmt.Errorf("%s, %w", path, err)
	}
	return text, nil
}

// CleanPEM returns the blocks of a file in the form that package pem reads. That package skips a
// block with any flaw in silence, so a bundle would lose an authority.
//
// It takes DER, PEM in base64, and blocks that are indented, joined, or put on one line. It ignores
// text between blocks, and blocks that are commented out. A damaged block is an error.
func CleanPEM(raw []byte) ([]byte, error) {
	if err := OtherFormat(raw); err != nil {
		return nil, err
	}
	if kind := kindOfDER(raw); kind != "" {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw}), nil
	}
	text := string(unixLines([]byte(withoutPadding.Replace(string(raw)))))
	if inner, err := fromBase64(text); err == nil { // as kubectl shows a secret
		text = string(unixLines(inner))
	}
	if line := strings.Trim(text, "\"' \n"); strings.HasPrefix(line, "-----BEGIN") && !strings.Contains(line, "\n") {
		text = unescaped.Replace(line)
	}
	clean, err := blocksOf(text)
	if err == nil && clean == nil && len(raw) > 1 && raw[0] == '\x30' && raw[1] >= 0x80 { // a long sequence of ASN.1
		err = errors.New("it is binary, and neither a certificate nor a plain key: convert a .p12 or .pfx with openssl pkcs12 -nodes, and a .p7b with openssl pkcs7 -print_certs")
	}
	return clean, err
}

func blocksOf(text string) (clean []byte, _ error) {
	markers := pemMarker.FindAllStringSubmatchIndex(text, -1)
	done := 0
	for i, begin := range markers {
		kind := text[begin[4]:begin[5]]
		if text[begin[2]:begin[3]] != "BEGIN" || !endsInIndent(text[done:begin[0]]) {
			continue
		}
		refuse := func(why string) error {
			return fmt.Errorf("line %d: the %s %s", Line([]byte(text), begin[0]), kind, why)
		}
		if i+1 == len(markers) || !strings.HasPrefix(text[markers[i+1][0]:], "-----END "+kind+"-----") {
			return nil, refuse("has no end: copy all of it again")
		}
		end := markers[i+1]
		body := text[begin[1]:end[0]]
		block := pem.Block{Type: kind}
		if strings.Contains(body, "Proc-Type:") { // the older form of an encrypted key, which nothing here reads
			block.Type = encryptedKey
		} else if der, err := fromBase64(body); err == nil {
			block.Bytes = der
		} else {
			return nil, refuse("is damaged: copy it again")
		}
		clean = append(clean, pem.EncodeToMemory(&block)...)
		done = end[1]
	}
	return clean, nil
}

// endsInIndent reports whether the last line of text is blank.
func endsInIndent(text string) bool {
	text = strings.TrimRight(text, " \t")
	return text == "" || strings.HasSuffix(text, "\n")
}

func fromBase64(text string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
}

// kindOfDER returns the type of the PEM block that would hold der, or "".
func kindOfDER(der []byte) string {
	is := func(_ any, err error) bool { return err == nil }
	switch {
	case is(x509.ParseCertificate(der)):
		return "CERTIFICATE"
	case is(x509.ParsePKCS8PrivateKey(der)):
		return "PRIVATE KEY"
	case is(x509.ParsePKCS1PrivateKey(der)):
		return "RSA PRIVATE KEY"
	case is(x509.ParseECPrivateKey(der)):
		return "EC PRIVATE KEY"
	}
	return ""
}

const encryptedKey = "ENCRYPTED PRIVATE KEY"

// ExplainKey returns the cause of err, which came from parsing a key that ReadPEM has returned.
func ExplainKey(key []byte, err error) error {
	if err != nil && bytes.Contains(key, []byte(encryptedKey)) {
		return errors.New("the key is encrypted: save it without a passphrase (openssl pkey -in FILE -out NEW)")
	}
	return err
}
