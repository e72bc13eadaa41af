package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// retiredWords maps each word that a type's name must not contain to the field's own term.
var retiredWords = map[string]string{
	"aside":    "non-voting",
	"audience": "subscriber",
	"courier":  "offset sender",
	"cut":      "truncation, restore point, lowered limit or split",
	"deed":     "audit entry",
	"evener":   "rebalancer",
	"evening":  "rebalance",
	"figure":   "stats",
	"knock":    "one-shot RPC",
	"outlet":   "forwarder",
	"parcel":   "batch",
	"patience": "timeout",
	"place":    "a name for what it holds",
	"reign":    "epoch state",
	"room":     "memory pool or free space",
	"shelf":    "part index or retained WAL files",
	"shelves":  "part indexes or retained WAL files",
	"standing": "eligibility or upload status",
	"steady":   "monotonic",
	"supplier": "upstream",
	"telling":  "auditor",
	"verdict":  "a name for what it holds",
}

// nameExceptions are the types in which a retired word has its everyday meaning.
var nameExceptions = map[string]bool{
	"integration/cases/security.steady": true, // a client with a steady load
}

func TestNames_typesUseStandardTerms(t *testing.T) {
	unused := maps.Clone(nameExceptions)
	for _, dir := range goFoldersOfAllModules(t) {
		for _, src := range sources(t, dir, token.NewFileSet(), parser.SkipObjectResolution) {
			for node := range ast.Preorder(src.file) {
				spec, ok := node.(*ast.TypeSpec)
				if !ok {
					continue
				}
				name := dir + "." + spec.Name.Name
				delete(unused, name)
				if word := retiredWordIn(spec.Name.Name); word != "" && !nameExceptions[name] {
					t.Errorf("%s: type %s says %q; use %s", src.name, spec.Name, word, retiredWords[word])
				}
			}
		}
	}
	for name := range unused {
		t.Errorf("%s is listed as an exception, but there is no such type", name)
	}
}

func TestNames_matchWholeWords(t *testing.T) {
	for name, want := range map[string]string{
		"Evening": "evening", "mirrorCuts": "cut", "HTTPPatience": "patience", "nodeFigures": "figure",
		"executor": "", "Placement": "", "foreignKey": "", "outstanding": "",
	} {
		if got := retiredWordIn(name); got != want {
			t.Errorf("%s: found %q, want %q", name, got, want)
		}
	}
}

var camelCaseWord = regexp.MustCompile(`[A-Z]?[a-z]+`)

// retiredWordIn returns the first retired word of an identifier, or "".
func retiredWordIn(name string) string {
	for _, word := range camelCaseWord.FindAllString(name, -1) {
		word = strings.ToLower(word)
		for _, form := range []string{word, strings.TrimSuffix(word, "s")} {
			if retiredWords[form] != "" {
				return form
			}
		}
	}
	return ""
}

func goFoldersOfAllModules(t *testing.T) (folders []string) {
	for _, module := range []string{".", "examples", "integration/goclient", "integration/peers", "packaging"} {
		folders = append(folders, goFoldersOf(t, filepath.Join(root, module))...)
	}
	return folders
}
