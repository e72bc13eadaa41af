package client_test

import (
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

const module = "github.com/millrace/millrace/"

// public lists the packages that programs may rely on. docs/reference/go.md tells users the same.
var public = []string{"client", "wire", "wire/amqp", "wire/compress", "wire/routing", "segstore/chunk", "node", "node/config", "millracetest"}

// unpromised lists what is exported only to connect the parts of a node. AdminParts serves the
// tests of package admin, and node.Start overwrites Memory.
var unpromised = []string{"node.Node.AdminParts", "broker.Config.Memory"}

// TestAPI compares what the public packages export with apiFile. That includes the types of other packages that they
// expose, such as broker.Config: those must stay in their packages, and keep their fields.
func TestAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("it only compiles")
	}
	now := exportedAPI(t)
	text, err := os.ReadFile(apiFile)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(text)), "\n")
	if os.Getenv("UPDATE_API") != "" { // it only adds, so that a lost name still fails
		released = slices.Compact(slices.Sorted(slices.Values(slices.Concat(released, now))))
		if err := os.WriteFile(apiFile, []byte(strings.Join(released, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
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
	api := api{lines: map[string]bool{}, seen: map[string]bool{}}
	for _, p := range compiled(t) {
		for _, name := range p.Scope().Names() {
			if object := p.Scope().Lookup(name); object.Exported() {
				api.object(object)
			}
		}
	}
	// go test doesn't see what a child process reads. Listing the folders ties the cached result to the sizes and
	// times of their files.
	folders := slices.Clone(public)
	for name := range api.seen {
		folder, _, _ := strings.Cut(name, ".")
		folders = append(folders, folder)
	}
	for _, folder := range slices.Compact(slices.Sorted(slices.Values(folders))) {
		if _, err := os.ReadDir("../" + folder); err != nil {
			t.Fatal(err)
		}
	}
	return slices.Sorted(maps.Keys(api.lines))
}

// compiled loads the export data of the public packages.
func compiled(t *testing.T) (packages []*types.Package) {
	t.Helper()
	list := exec.Command("go", "list", "-export", "-f", "{{.ImportPath}}\t{{.Export}}")
	for _, path := range public {
		list.Args = append(list.Args, module+path)
	}
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		open := func(string) (io.ReadCloser, error) { return os.Open(file) }
		p, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}

// api gathers lines, and follows types of ours wherever a line names one.
type api struct {
	lines map[string]bool
	seen  map[string]bool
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

// named adds a type of ours: what it is, its exported fields and its methods. Of a type from
// another package than the public ones, such as a group of settings, only the fields count.
func (a *api) named(name *types.TypeName) {
	if name.Pkg() == nil || !strings.HasPrefix(name.Pkg().Path(), module) {
		return
	}
	self := short(name.Pkg()) + "." + name.Name()
	if a.seen[self] {
		return
	}
	a.seen[self] = true
	switch under := name.Type().Underlying().(type) {
	case *types.Struct:
		a.add("type %s struct", self)
		a.fields(self, under)
	case *types.Interface:
		a.add("type %s interface", self)
	default:
		a.add("type %s %s", self, types.TypeString(under, short))
		a.follow(under)
	}
	if slices.Contains(public, short(name.Pkg())) {
		a.methods(self, name.Type())
	}
}

// fields includes those that an embedded private struct promotes.
func (a *api) fields(self string, s *types.Struct) {
	for field := range s.Fields() {
		inner, isStruct := pointedTo(field.Type()).Underlying().(*types.Struct)
		switch {
		case slices.Contains(unpromised, self+"."+field.Name()):
		case field.Exported():
			a.add("field %s.%s %s", self, field.Name(), types.TypeString(field.Type(), short))
			a.follow(field.Type())
		case field.Embedded() && isStruct:
			a.fields(self, inner)
		}
	}
}

func pointedTo(t types.Type) types.Type {
	if pointer, ok := t.(*types.Pointer); ok {
		return pointer.Elem()
	}
	return t
}

// methods also notes two things that a signature does not show. A method that comes to need a pointer breaks its
// callers, and a further method of an interface breaks its implementations.
func (a *api) methods(self string, t types.Type) {
	var ofValue []string
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			ofValue = append(ofValue, method.Obj().Name())
		}
	}
	receiver := t
	if types.IsInterface(t) {
		a.add("only-methods %s %s", self, strings.Join(ofValue, " "))
	} else {
		receiver = types.NewPointer(t)
		for _, name := range ofValue {
			a.add("value-method %s.%s", self, name)
		}
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		if f := method.Obj(); f.Exported() && !slices.Contains(unpromised, self+"."+f.Name()) {
			a.add("method %s.%s%s", self, f.Name(), a.signature(method.Type()))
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
		a.named(t.Obj()) // programs know the type by this name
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
	case *types.Struct:
		for field := range t.Fields() {
			a.follow(field.Type())
		}
	case *types.Signature:
		for v := range t.Params().Variables() {
			a.follow(v.Type())
		}
		for v := range t.Results().Variables() {
			a.follow(v.Type())
		}
	}
}
