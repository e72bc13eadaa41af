package usertext

import (
	"bytes"
	"errors"
)

var errUTF32 = errors.New("the text is in UTF-32: save it as UTF-8")

// signatureBytesMax is the longest start in otherFormats.
const signatureBytesMax = 5

// otherFormats are files that people take for text, by their first bytes.
var otherFormats = []struct {
	start string
	err   error
}{
	{"\xFF\xFE\x00\x00", errUTF32},
	{"\x00\x00\xFE\xFF", errUTF32},
	{"\x1F\x8B\x08", errors.New("it is compressed with gzip: unpack it first")},
	{"\x28\xB5\x2F\xFD", errors.New("it is compressed with zstd: unpack it first")},
	{"\xFD7zX", errors.New("it is compressed with xz: unpack it first")},
	{"PK\x03\x04", errors.New("it is a zip archive or an office document: unpack it, or save it as plain text")},
	{`{\rtf`, errors.New("it is rich text: save it as plain text")},
	{"\xFE\xED\xFE\xED", errors.New("it is a Java keystore: export its certificates and key as PEM")},
}

// OtherFormat names what a file is, if its first bytes show that it must be converted before use.
func OtherFormat(start []byte) error {
	for _, f := range otherFormats {
		if bytes.HasPrefix(start, []byte(f.start)) {
			return f.err
		}
	}
	return nil
}
