package applications

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var (
	//go:embed java/Applications.java
	javaSource []byte
	//go:embed javascript/applications.js
	javascriptSource []byte
	//go:embed python/applications.py
	pythonSource []byte
)

// Install builds the program for java, javascript or python in a folder. It takes the library's version from clients, which is
// the folder integration/clients. Java needs a JDK and Maven, JavaScript needs npm, and Python needs pip.
func Install(ctx context.Context, client, clients, dir string) (Program, error) {
	recipe := map[string]struct {
		file, build, run string
		source           []byte
	}{
		"java": {
			file: "Applications.java", source: javaSource, run: "java -XX:TieredStopAtLevel=1 -cp .:lib/* Applications",
			build: `cp "$0/java/pom.xml" . && mvn -B -q dependency:copy-dependencies -DoutputDirectory=lib && javac -cp 'lib/*' Applications.java`,
		},
		"javascript": {
			file: "applications.js", source: javascriptSource, run: "node applications.js",
			build: `cp "$0"/javascript/package*.json . && npm ci --silent`,
		},
		"python": {
			file: "applications.py", source: pythonSource, run: "env PYTHONPATH=lib python3 -u applications.py",
			build: `python3 -m pip install --quiet --target lib -r "$0/python/requirements.txt"`,
		},
	}[client]
	if err := os.WriteFile(filepath.Join(dir, recipe.file), recipe.source, 0o600); err != nil {
		return nil, err
	}
	build := exec.CommandContext(ctx, "sh", "-c", recipe.build, clients)
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the program for %s: %w\n%s", client, err, out)
	}
	return func(ctx context.Context, address string, in io.Reader, out io.Writer) error {
		var stderr strings.Builder
		words := append(strings.Fields(recipe.run), strings.Split(address, ":")...)
		command := exec.CommandContext(ctx, words[0], words[1:]...)
		command.Dir = dir
		command.Stdout = out
		command.Stderr = &stderr
		stdin, err := command.StdinPipe() // with command.Stdin, Run would not return after a crash
		if err != nil {
			return err
		}
		go func() {
			_, _ = io.Copy(stdin, in)
			_ = stdin.Close()
		}()
		if err := command.Run(); err != nil {
			return fmt.Errorf("%s: %w\n%s", client, err, &stderr)
		}
		return nil
	}, nil
}
