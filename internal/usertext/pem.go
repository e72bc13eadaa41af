package usertext

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

const beginMark = "-----BEGIN"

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

// CleanPEM returns the blocks of a file in PEM, in DER, or in PEM that is encoded in base64. It ignores
// text between blocks, in any code page, and blocks that are commented out.
func CleanPEM(raw []byte) ([]byte, error) {
	if kind := kindOfDER(raw); kind != "" {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw}), nil
	}
	text, err := convert(raw)
	if err != nil {
		return nil, err
	}
	if err := checkZeros(text); err != nil {
		if raw[0] == '\x30' && raw[1] >= 0x80 { // a long sequence of ASN.1
			err = errors.New("it is binary, and neither a certificate nor a plain key: convert a .p12 or .pfx with openssl pkcs12 -nodes, and a .p7b with openssl pkcs7 -print_certs")
		}
		return nil, err
	}
	if at := bytes.Index(raw, []byte(beginMark)); at >= 0 && !bytes.HasSuffix(text, unixLines(raw[at:])) { // the conversion has garbled a block
		return nil, fmt.Errorf("line %d: %w: a block was appended to UTF-16: join the files again as UTF-8", Line(text, len(text)), ErrEncoding)
	}
	if inner, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(string(text)), "")); err == nil { // as kubectl shows a secret
		text = unixLines(inner)
	}
	return blocksOf(bytes.ReplaceAll(text, []byte(ByteOrderMark), nil)) // cat joins files with their marks
}

// blocksOf fails unless each BEGIN line gives a block. Package pem skips a block with any flaw in
// silence, so a bundle would lose an authority.
func blocksOf(text []byte) (clean []byte, _ error) {
	begins := beginLines(text)
	for i, begin := range begins {
		end := len(text)
		if i+1 < len(begins) {
			end = begins[i+1]
		}
		block, _ := pem.Decode(text[begin:end])
		switch {
		case block != nil && block.Headers["Proc-Type"] != "": // the older form of an encrypted key, which nothing here reads
			block = &pem.Block{Type: encryptedKey}
		case block == nil || len(block.Headers) > 0:
			return nil, fmt.Errorf("line %d: the PEM block is damaged: copy all of it again, without indentation, and with BEGIN and END on lines of their own", Line(text, begin))
		}
		clean = append(clean, pem.EncodeToMemory(block)...)
	}
	return clean, nil
}

// beginLines returns the offsets of the lines that start a block and are not commented out.
func beginLines(text []byte) (begins []int) {
	offset := 0
	for line := range bytes.Lines(text) {
		if at := bytes.Index(line, []byte(beginMark)); at >= 0 && !bytes.ContainsRune(line[:at], '#') {
			begins = append(begins, offset)
		}
		offset += len(line)
	}
	return begins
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
