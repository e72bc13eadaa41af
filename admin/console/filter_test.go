package console

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp"
)

func sampleMessage() []byte {
	m := amqp.AppendSection(nil, amqp.SectionAnnotations, amqp.Map{amqp.Symbol("x-routing-key"), "order.paid"})
	m = amqp.AppendSection(m, amqp.SectionProperties, (&amqp.Properties{MessageID: "m-1"}).List())
	m = amqp.AppendSection(m, amqp.SectionApplicationProperties, amqp.Map{"region", "eu", "customer", int64(1<<53 + 1), "1", "one"})
	return amqp.AppendData(m, []byte("\ufeff"+`{"id":9007199254740993,"total":12.50,"zip":"007","note":null,"paid":false,"empty":"",
		"customer":{"name":"Ann van der Berg"},"items":[{"sku":"a"},{"sku":"b"}],"tags":["x","y"],"a.b c":1,"day":"2026-03-01"}`))
}

// Each row is a filter's conditions, and whether the sample message meets them.
func TestFilter(t *testing.T) {
	check := func(text string, ofProperties, want bool) {
		t.Helper()
		conditions, err := parseConditions(text)
		f := Filter{fields: conditions}
		if ofProperties {
			f = Filter{properties: conditions}
		}
		if got := f.Matches(sampleMessage()); got != want || err != nil {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]bool{
		"": true, "id=9007199254740993": true, "id=9007199254740992": false, "total=12.5": true, "total > 9": true, "total<=12.5": true,
		"total<12.5": false, "total!=12.5": false, "zip=7": false, "zip=007": true, "zip<10": true, "note=null": true, "note": true,
		"paid=false": true, `empty=""`: true, "empty=null": false, "missing": false, "missing!=1": false, "customer": true, "customer=x": false,
		`customer.name~"van der"`: true, "customer.name>5": false, "items.sku=b": true, "items.0.sku=b": false, "items.1.sku=b": true,
		"tags=y": true, `"a.b c"=1`: true, "day>=2026-02-28": true, "paid=false total>99": false, "paid=false  total>9 ": true, "region=eu": false,
	} {
		check(text, false, want)
	}
	for text, want := range map[string]bool{
		"region=eu message_id=m-1 x-routing-key~paid": true, "region=us": false, "customer=9007199254740993": true, "subject": false, "total": false, "1=one": true,
	} {
		check(text, true, want)
	}
	if f := (Filter{fields: []condition{{path: []string{"a"}}}}); f.Matches([]byte("\xffa")) || !f.Matches([]byte(`{"a":1}`)) {
		t.Error("a message without AMQP is its own body")
	}
	for _, text := range []string{"=1", "a=", "a==1", "a.", "a..b", `a="open`, `a="\x"`, `a"b"`, "a!", strings.Repeat("a", filterBytesMax+1)} {
		if _, err := parseConditions(text); err == nil {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// Nothing panics, and the text of JSON gives the same result as its tree.
func FuzzFilter(f *testing.F) {
	f.Add(`items.0.sku~"a" total>=1e2`, sampleMessage())
	for _, text := range []string{"a", "a=2", "a.1=2", "a.1.b", "a.7=2", "a.b~]", `a.b="\"]"`} {
		for _, body := range []string{
			`{"a":2,"a":1}`, ` { "\u0061" : [ [ 1 , 2 ] ] } {}`, `{"a":[{"1":2,"7":2},{"b":"\"]"},[]]}`, `[{"a":{}},{"a":[0,2,3]}]`, `{"x":"\\","a":2}`, `{"a":2`, `]`,
		} {
			f.Add(text, []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, text string, message []byte) {
		conditions, err := parseConditions(text)
		if err == nil && (len(conditions) == 0) != (strings.TrimSpace(text) == "") {
			t.Errorf("%q has %d conditions", text, len(conditions))
		}
		got := (&Filter{fields: conditions}).Matches(message)
		var tree any
		decoder := json.NewDecoder(bytes.NewReader(message))
		decoder.UseNumber()
		if decoder.Decode(&tree) == nil && utf8.Valid(message) && got != allHold(conditions, tree) {
			t.Errorf("%s gives %v in %s, but not in its tree", text, got, message)
		}
		(&Filter{properties: conditions}).Matches(message)
	})
}
