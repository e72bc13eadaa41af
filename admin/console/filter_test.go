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
	m = amqp.AppendSection(m, amqp.SectionProperties, (&amqp.Properties{MessageID: "m-1", CreationTime: amqp.Timestamp(500)}).List())
	m = amqp.AppendSection(m, amqp.SectionApplicationProperties, amqp.Map{"region", "eu", "customer", int64(1<<53 + 1), "1", "one", "trace.id", "tr-1"})
	return amqp.AppendData(m, []byte("\ufeff"+`{"id":9007199254740993,"total":12.50,"zip":"007","note":null,"paid":false,"empty":"",
		"customer":{"name":"Ann van der Berg"},"items":[{"sku":"a"},{"sku":"b"}],"tags":["x","y"],"a.b c":1,"city":"M\u00fcnster\/W","http":{"status.code":200},"url":"http://x?a=1&b=2","day":"2026-03-01"}`))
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
		if got := f.Matches(sampleMessage(), 0); got != want || err != nil {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]bool{
		"": true, "id=9007199254740993": true, "id=9007199254740992": false, "total=12.5": true, "total > 9": true, "total<=12.5": true,
		"total<12.5": false, "total!=12.5": false, "zip=7": false, "zip=007": true, "zip<10": true, "note=null": true, "note": true,
		"paid=false": true, `empty=""`: true, "empty=null": false, "missing": false, "missing!=1": false, "customer": true, "customer=x": false,
		`customer.name~"van der"`: true, "customer.name>5": false, "items.sku=b": true, "items.0.sku=b": false, "items.1.sku=b": true,
		"tags=y": true, `"a.b c"=1`: true, "day>=2026-02-28": true, "paid=false total>99": false, "paid=false  total>9 ": true, "region=eu": false,
		"http.status.code=200": true, "http.status=200": false, "zip='007'": true, "customer.name = 'Ann van der Berg'": true, "zip='00'": false,
		"paid=false AND total>9": true, "paid=false && total>99": false, "url=http://x?a=1&b=2": true, "tags=x,y": false, `"or"`: false, "in=5": false,
	} {
		check(text, false, want)
	}
	for text, want := range map[string]bool{
		"region=eu message_id=m-1 x-routing-key~paid": true, "region=us": false, "customer=9007199254740993": true, "subject": false, "total": false, "1=one": true,
		"trace.id=tr-1": true, "trace=tr-1": false, "key=order.paid": true, "key=order": false,
	} {
		check(text, true, want)
	}
	if f := (Filter{fields: []condition{{path: []string{"a"}}}}); f.Matches([]byte("\xffa"), 0) || !f.Matches([]byte(`{"a":1}`), 0) {
		t.Error("a message without AMQP is its own body")
	}
	for _, text := range []string{"=1", "a=", "a==1", "a.", "a..b", `a="open`, `a="\x"`, `a"b"`, "a!",
		"a=1 or b=2", "a in (1)", "a:1", "a: 1", "$.a=1", "a[0].b=1", "a=1, b=2", "a=1,b=2", "a=1&b=2", "a=“b”", "'a'=1", "a='b'c",
		strings.Repeat("a", filterBytesMax+1)} {
		if _, err := parseConditions(text); err == nil {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// The sample's own time is 500, and it is stored at 900.
func TestFilter_keyTextAndTime(t *testing.T) {
	for search, want := range map[Search]bool{
		{Key: "order.paid"}: true, {Key: "order"}: false, {Key: "0x6F726465722e70616964"}: true, {Key: "0x"}: false,
		{Text: `"city":"Münster/W"`}: true, {Text: `M\u00fcnster`}: true, {Text: "Munster"}: false, {Text: "tr-1"}: false, {Text: "tr-1", Raw: true}: true,
		{RecordFromMS: 500, RecordUntilMS: 501}: true, {RecordFromMS: 501}: false, {RecordUntilMS: 500}: false, {RecordFromMS: 900, UsesAppendTime: true}: true,
	} {
		f, err := NewFilter(search)
		if got := f.Matches(sampleMessage(), 900); got != want || err != nil || f.String() == "" {
			t.Errorf("%+v: got %v, %v; it means %q", search, got, err, f.String())
		}
	}
	if f, _ := NewFilter(Search{RecordFromMS: 900}); !f.Matches([]byte("untimed"), 900) || f.Matches([]byte("untimed"), 899) {
		t.Error("a message without its own time has that of storing")
	}
}

// Nothing panics, and the text of JSON gives the same result as its tree.
func FuzzFilter(f *testing.F) {
	f.Add(`items.0.sku~"a" total>=1e2`, sampleMessage())
	for _, text := range []string{"a", "a=2", "a.1=2", "a.1.b", "a.7=2", "a.b~]", "a.b.c='2'", `a.b="\"]"`} {
		for _, body := range []string{
			`{"a":2,"a":1}`, ` { "\u0061" : [ [ 1 , 2 ] ] } {}`, `{"a":[{"1":2,"7":2},{"b":"\"]"},[]]}`, `[{"a":{}},{"a":[0,2,3]}]`, `{"x":"\\","a":2}`, `{"a":2`, `]`,
			`{"a.b":{"c":2},"a":{"b.c":1},"a.b":{}}`,
		} {
			f.Add(text, []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, text string, message []byte) {
		conditions, err := parseConditions(text)
		if err == nil && (len(conditions) == 0) != (strings.TrimSpace(text) == "") {
			t.Errorf("%q has %d conditions", text, len(conditions))
		}
		got := (&Filter{fields: conditions}).Matches(message, 0)
		var tree any
		decoder := json.NewDecoder(bytes.NewReader(message))
		decoder.UseNumber()
		if decoder.Decode(&tree) == nil && utf8.Valid(message) && got != allHold(conditions, tree) {
			t.Errorf("%s gives %v in %s, but not in its tree", text, got, message)
		}
		(&Filter{properties: conditions}).Matches(message, 0)
		(&Filter{text: []byte(text)}).Matches(message, 0)
	})
}
