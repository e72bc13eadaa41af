package catalog

import (
	"reflect"
	"testing"
)

// A node that catches up by a snapshot learns of a stream's change only if equal notices it.
func TestStream_equalComparesEveryField(t *testing.T) {
	var s Stream
	eachChange(reflect.ValueOf(&s).Elem(), "Stream", func(path string) {
		if s.equal(&Stream{}) {
			t.Errorf("a snapshot would hide a change of %s", path)
		}
	})
}

// eachChange gives each exported field below the zero value v another value in turn, and calls check meanwhile.
func eachChange(v reflect.Value, path string, check func(path string)) {
	defer v.SetZero()
	switch {
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				eachChange(v.Field(i), path+"."+field.Name, check)
			}
		}
		return
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		eachChange(v.Elem(), path, check)
		return
	case v.Kind() == reflect.Array:
		eachChange(v.Index(0), path, check)
		return
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.CanInt():
		v.SetInt(1)
	default:
		v.SetUint(1)
	}
	check(path)
}
