package catalog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// The groups that clients lead may have 64 MiB, and package json would hold their text twice over. So they are written
// and read one by one, as the last member of the snapshot's object.

const kafkaGroupsKey = "kafka-groups"

// Encode returns what EncodeTo writes.
func (s *State) Encode() []byte {
	var b bytes.Buffer
	_ = s.EncodeTo(&b) // a Buffer never fails
	return b.Bytes()
}

// EncodeTo writes the state as JSON. It returns only errors of w.
func (s *State) EncodeTo(w io.Writer) (err error) {
	write := func(b []byte) {
		if err == nil {
			_, err = w.Write(b)
		}
	}
	shot := s.snapshot()
	groups := shot.KafkaGroups
	shot.KafkaGroups = nil
	rest := encodePart(shot)
	if len(groups) == 0 {
		write(rest)
		return err
	}
	write(bytes.TrimSuffix(rest, []byte("}")))
	before := `,"` + kafkaGroupsKey + `":[`
	for _, g := range groups {
		write([]byte(before))
		write(encodePart(g))
		before = ","
	}
	write([]byte("]}"))
	return err
}

func encodePart(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("catalog: encode snapshot: %v", err))
	}
	return b
}

// RestoreFrom reads what EncodeTo wrote. Its errors are ErrNewerVersion and ErrMalformed, which also wraps an error of r.
func RestoreFrom(r io.Reader) (*State, error) {
	var shot snapshot
	err := shot.decode(json.NewDecoder(r))
	switch {
	case shot.Format > Version: // it comes first, so no unknown field has ended the reading before
		return nil, fmt.Errorf("%w: snapshot of version %d, this program knows up to %d: upgrade this node",
			ErrNewerVersion, shot.Format, Version)
	case err != nil:
		return nil, fmt.Errorf("%w: snapshot: %w", ErrMalformed, err)
	}
	return shot.state()
}

func (shot *snapshot) decode(d *json.Decoder) error {
	d.DisallowUnknownFields()
	if err := expect(d, '{'); err != nil {
		return err
	}
	for d.More() {
		if err := shot.decodeMember(d); err != nil {
			return err
		}
	}
	if err := expect(d, '}'); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.Join(errors.New("bytes behind the value"), err)
	}
	return nil
}

func (shot *snapshot) decodeMember(d *json.Decoder) error {
	name, err := d.Token()
	if err != nil {
		return err
	}
	if name == kafkaGroupsKey {
		return shot.decodeKafkaGroups(d)
	}
	var value json.RawMessage
	if err := d.Decode(&value); err != nil {
		return err
	}
	return strict(fmt.Appendf(nil, "{%s:%s}", encodePart(name), value), shot)
}

func (shot *snapshot) decodeKafkaGroups(d *json.Decoder) error {
	if err := expect(d, '['); err != nil {
		return err
	}
	for d.More() {
		var g *KafkaGroup
		if err := d.Decode(&g); err != nil {
			return err
		}
		shot.KafkaGroups = append(shot.KafkaGroups, g)
	}
	return expect(d, ']')
}

func expect(d *json.Decoder, delimiter json.Delim) error {
	token, err := d.Token()
	if err == nil && token != delimiter {
		err = fmt.Errorf("found %v, and not %v", token, delimiter)
	}
	return err
}
