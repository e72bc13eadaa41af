package client_test

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// apiFile lists the released API, a name a line. A release adds its new names by
// UPDATE_API=1; then no line may go or change.
const apiFile = "testdata/api.txt"

// module is where our packages are; the API shows types of some of them.
const module = "github.com/millrace/millrace/"

// TestAPI compares the exported API, including every type of ours that it exposes, with apiFile.
func TestAPI(t *testing.T) {
	now := exportedAPI(t)
	if os.Getenv("UPDATE_API") != "" {
		if err := os.WriteFile(apiFile, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(apiFile)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range released {
		if !slices.Contains(now, line) {
			t.Errorf("programs may use this, and it has gone or changed: %s", line)
		}
	}
	for _, line := range now {
		if !slices.Contains(released, line) {
			t.Logf("new since the last release: %s", line)
		}
	}
}

// exportedAPI returns a sorted line for each exported name.
func exportedAPI(t *testing.T) []string {
	t.Helper()
	client := compiled(t)
	api := api{lines: map[string]bool{}, seen: map[*types.TypeName]bool{}}
	for _, name := range client.Scope().Names() {
		if object := client.Scope().Lookup(name); object.Exported() {
			api.object(object)
		}
	}
	return slices.Sorted(maps.Keys(api.lines))
}

// compiled loads this package's export data. It loads our dependencies first, or their constants
// would be missing.
func compiled(t *testing.T) (client *types.Package) {
	t.Helper()
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}", ".")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	files := map[string]string{}
	var ours []string // in dependency order
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		files[path] = file
		if strings.HasPrefix(path, module) {
			ours = append(ours, path)
		}
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		text, err := os.ReadFile(files[path])
		return io.NopCloser(bytes.NewReader(text)), err
	})
	for _, path := range ours {
		if client, err = from.Import(path); err != nil {
			t.Fatal(err)
		}
	}
	return client
}

// api gathers lines, and follows types of ours wherever a line names one.
type api struct {
	lines map[string]bool
	seen  map[*types.TypeName]bool
}

func (a *api) add(format string, args ...any) { a.lines[fmt.Sprintf(format, args...)] = true }

// short writes a type with its package's name alone.
func short(p *types.Package) string { return strings.TrimPrefix(p.Path(), module) }

func (a *api) object(object types.Object) {
	name := short(object.Pkg()) + "." + object.Name()
	switch o := object.(type) {
	case *types.TypeName:
		a.named(o)
	case *types.Const:
		a.add("const %s %s = %s", name, types.TypeString(o.Type(), short), o.Val().ExactString())
		a.follow(o.Type())
	case *types.Var:
		a.add("var %s %s", name, types.TypeString(o.Type(), short))
		a.follow(o.Type())
	case *types.Func:
		a.add("func %s%s", name, a.signature(o.Type()))
	}
}

// signature leaves out the parameters' names, which may change.
func (a *api) signature(t types.Type) string {
	s := t.(*types.Signature)
	a.follow(s)
	unnamed := func(list *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range list.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, nil, "", v.Type()))
		}
		return types.NewTuple(vars...)
	}
	plain := types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic())
	return strings.TrimPrefix(types.TypeString(plain, short), "func")
}

// named adds a type of ours: what it is, its exported fields, its methods, its
// constants, and the functions that make one.
func (a *api) named(name *types.TypeName) {
	if a.seen[name] || name.Pkg() == nil || !strings.HasPrefix(name.Pkg().Path(), module) {
		return
	}
	a.seen[name] = true
	self := short(name.Pkg()) + "." + name.Name()
	switch under := name.Type().Underlying().(type) {
	case *types.Struct:
		a.add("type %s struct", self)
		for field := range under.Fields() {
			if field.Exported() {
				a.add("field %s.%s %s", self, field.Name(), types.TypeString(field.Type(), short))
				a.follow(field.Type())
			}
		}
	case *types.Interface:
		a.add("type %s interface", self)
	default:
		a.add("type %s %s", self, types.TypeString(under, short))
		a.follow(under)
	}
	receiver := name.Type()
	if !types.IsInterface(receiver) {
		receiver = types.NewPointer(receiver)
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		if f := method.Obj(); f.Exported() {
			a.add("method %s.%s%s", self, f.Name(), a.signature(method.Type()))
		}
	}
	for _, other := range name.Pkg().Scope().Names() {
		object := name.Pkg().Scope().Lookup(other)
		made := object.Type()
		switch o := object.(type) {
		case *types.Const:
		case *types.Func:
			results := o.Signature().Results()
			if results.Len() != 1 {
				continue
			}
			made = results.At(0).Type()
		default:
			continue
		}
		if object.Exported() && types.Identical(made, name.Type()) {
			a.object(object)
		}
	}
}

// follow looks for types of ours inside of another type.
func (a *api) follow(t types.Type) {
	switch t := t.(type) {
	case *types.Named:
		a.named(t.Obj())
		for argument := range t.TypeArgs().Types() {
			a.follow(argument)
		}
	case *types.Alias:
		a.follow(types.Unalias(t))
	case *types.Pointer:
		a.follow(t.Elem())
	case *types.Slice:
		a.follow(t.Elem())
	case *types.Array:
		a.follow(t.Elem())
	case *types.Chan:
		a.follow(t.Elem())
	case *types.Map:
		a.follow(t.Key())
		a.follow(t.Elem())
	case *types.Signature:
		for v := range t.Params().Variables() {
			a.follow(v.Type())
		}
		for v := range t.Results().Variables() {
			a.follow(v.Type())
		}
	}
}
