package kafkadiff

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An Answer is what a step has got, as the values of its fields by their paths:
//
//	group("p7.g") topic("p7.a") partition(0) Offset: 12
//
// A list's elements are told apart by their names, because no client depends on their order. Values that each broker
// chooses for itself, such as its id and its address, are replaced by what they mean.
type Answer map[string]string

const (
	// absent is the value of a field that only the other broker's answer has.
	absent = "absent"
	// outcome is the field for a step that gets no regular answer.
	outcome = "outcome"
	code    = "ErrorCode"
)

// nameFields name an element of a list. Each has the word for that subject in a path.
var nameFields = map[string]string{
	"Topic": "topic", "Partition": "partition", "Group": "group", "ApiKey": "call", "Name": "name", "ResourceName": "resource", "ClientID": "member", "Key": "key",
	"User": "user", "Mechanism": "mechanism",
}

// texts are for people, so they may differ. Nor is the time of throttling a result.
var texts = []string{"ErrorMessage", "Documentation", "ErrorRecords", "Version", "UnknownTags"}

func subject(word string, name any) string {
	if text, ok := name.(string); ok {
		name = showText(text)
	}
	return fmt.Sprintf("%s(%v) ", word, name)
}

// hasCode reports whether any part of the answer has one of some errors.
func (a Answer) hasCode(errs ...*kerr.Error) bool {
	for path, value := range a {
		if _, field := splitPath(path); field == code && slices.ContainsFunc(errs, func(e *kerr.Error) bool { return value == fmt.Sprint(e.Code) }) {
			return true
		}
	}
	return false
}

// add enters a structure's fields under a path. meaning may replace a field's value.
func (a Answer) add(path string, v reflect.Value, meaning func(field string, value reflect.Value) (string, bool)) {
	for field, value := range reflect.Indirect(v).Fields() {
		if slices.Contains(texts, field.Name) || nameFields[field.Name] != "" {
			continue
		}
		if text, ok := meaning(field.Name, value); ok {
			a[path+field.Name] = text
			continue
		}
		switch {
		case value.Kind() == reflect.Struct:
			a.add(path+field.Name+".", value, meaning)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			seen := map[string]int{}
			for _, element := range value.Seq2() {
				name := subjectOf(field.Name, element)
				isGrouping := element.FieldByName("Partitions").IsValid() && !element.FieldByName("ErrorCode").IsValid()
				if isGrouping { // a broker may list a topic's partitions in several runs
					a.addAgain(path+name, element, meaning)
					continue
				}
				if seen[name]++; seen[name] > 1 {
					name += subject("again", seen[name])
				}
				a[path+name+"listed"] = "true"
				a.add(path+name, element, meaning)
			}
		default:
			a[path+field.Name] = showValue(value)
		}
	}
}

// addAgain is add for a path that may have fields already. It keeps those too.
func (a Answer) addAgain(path string, v reflect.Value, meaning func(string, reflect.Value) (string, bool)) {
	more := Answer{}
	more.add("", v, meaning)
	for field, value := range more {
		if _, taken := a[path+field]; taken {
			parent, name := splitPath(field)
			if parent == "" { // a field of the topic itself
				continue
			}
			field = parent + subject("again", 2) + name
		}
		a[path+field] = value
	}
}

func subjectOf(list string, element reflect.Value) string {
	for field, value := range element.Fields() {
		word := nameFields[field.Name]
		if kind := element.FieldByName("ResourceType"); word == "resource" && kind.Int() == int64(kmsg.ConfigResourceTypeTopic) {
			word = nameFields["Topic"]
		}
		if word != "" {
			return fmt.Sprintf("%s(%s) ", word, showValue(value))
		}
	}
	return list + " "
}

// splitPath returns what a field belongs to, with its last space, and the field's own name.
func splitPath(path string) (parent, name string) {
	at := strings.LastIndexByte(path, ' ') + 1
	return path[:at], path[at:]
}

func showValue(v reflect.Value) string {
	isBytes := v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil(), isBytes && v.IsNil():
		return "null"
	case v.Kind() == reflect.Pointer:
		return showValue(v.Elem())
	case isBytes:
		return showText(string(v.Bytes()))
	case v.Kind() == reflect.String:
		return showText(v.String())
	case v.CanInt(): // without the name that kmsg has for it
		return strconv.FormatInt(v.Int(), 10)
	}
	return fmt.Sprint(v.Interface())
}

func showBytes(b []byte) string { return showValue(reflect.ValueOf(b)) }

// showText quotes a text, so that it has no space. A long one keeps its start, and gets its length and its hash.
func showText(text string) string {
	const shownMax = 40
	if len(text) > shownMax {
		text = fmt.Sprintf("%s…%dB…%.4x", text[:shownMax/2], len(text), sha256.Sum256([]byte(text)))
	}
	return strings.ReplaceAll(strconv.Quote(text), " ", `\x20`)
}
