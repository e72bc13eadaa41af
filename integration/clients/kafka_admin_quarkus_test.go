package clients

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// quarkusBuild also installs Maven 3.9, because Quarkus needs a newer one than Debian 12 has.
const quarkusBuild = `mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy -Dartifact=org.apache.maven:apache-maven:3.9.16:tar.gz:bin -DoutputDirectory=. &&
	rm -rf maven && mkdir maven && tar -xzf apache-maven-3.9.16-bin.tar.gz -C maven --strip-components 1 &&
	maven/bin/mvn -B -q -Dquarkus.analytics.disabled=true compile quarkus:go-offline && javac Program.java`

// startQuarkus runs Quarkus in development mode, which serves its Dev UI. It returns a stand-in for the browser.
func startQuarkus(c managedCluster, p program) *process {
	t := c.t
	_, port, err := net.SplitHostPort(nettest.FreeAddress(t))
	harness.Must(t, err)
	log := createCountingLog(t, "quarkus")
	server := exec.Command("maven/bin/mvn", "-B", "-Dquarkus.analytics.disabled=true", "-Ddebug=false", "quarkus:dev")
	server.Dir = p.dir
	server.Env = slices.Concat(os.Environ(), c.env(taggedUser), []string{"PORT=" + port})
	server.Stdout = log
	server.Stderr = log
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Maven starts a second JVM
	harness.Must(t, server.Start())
	t.Cleanup(func() {
		_ = syscall.Kill(-server.Process.Pid, syscall.SIGKILL) // it may have ended already
		_ = server.Wait()                                      // the error only says that it was killed
	})
	rig.Retry(t, 2*hangs, func() error {
		output := string(rig.ReadFile(t, log.Name()))
		if strings.Contains(output, "BUILD FAILURE") {
			t.Fatalf("Maven has failed:\n%s", countingLogTail(log))
		}
		if !strings.Contains(output, "Installed features") {
			return fmt.Errorf("the Dev UI has not started:\n%s", countingLogTail(log))
		}
		return nil
	})
	return p.start(t, "the browser", "PORT="+port)
}

func quarkusCall(method, params string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"quarkus-kafka-client_%s","params":{%s}}`, method, params)
}

// callQuarkus returns the JSON that one of Kafka's pages gets from a method.
func callQuarkus(browser *process, method, params string) string {
	browser.t.Helper()
	line := browser.ask(quarkusCall(method, params))
	var answer struct {
		Result struct{ Object json.RawMessage }
	}
	if err := json.Unmarshal([]byte(line), &answer); err != nil || answer.Result.Object == nil {
		browser.t.Fatalf("%s failed: %s", method, line)
	}
	return strings.Join(strings.Fields(string(answer.Result.Object)), "")
}

// The Dev UI can't change a topic or delete a group, so TestKafkaUI replays those calls of another UI.
func TestKafkaQuarkusUI(t *testing.T) {
	needKafkaTools(t)
	p := language{name: "kafka-quarkus", build: quarkusBuild, command: slices.Concat(smallJVM, []string{"Program"})}.install(t)
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		browser := startQuarkus(c, p)
		orders := managedTopic{name: "orders", partitions: 2, configs: map[string]string{"retention.ms": "86400000", "compression.type": "lz4"}}
		// After a creation or a deletion, the UI lists the topics at once. That fails if the nodes don't agree yet, also
		// on Kafka. So the test checks the effect of these two, and not their answers.
		browser.ask(quarkusCall("createTopic", `"topicName":"orders","partitions":2,"replications":3,"configs":{"retention.ms":"86400000","compression.type":"lz4"}`))
		c.wantTopic(orders)
		c.fill(orders, 0)
		c.commit("billing", 10, orders)
		wantParts(t, callQuarkus(browser, "getTopics", ""), `"name":"orders"`, `"partitionsCount":2`, `"nmsg":100`)
		info := callQuarkus(browser, "getInfo", "")
		wantParts(t, info, `"name":"billing","state":"EMPTY"`)
		for _, addr := range c.addrs {
			_, port, _ := strings.Cut(addr, ":")
			wantParts(t, info, `"port":`+port)
		}
		wantParts(t, callQuarkus(browser, "getAclInfo", ""), `"entries":[]`)
		wantParts(t, callQuarkus(browser, "topicMessages", `"topicName":"orders"`), `@49"`)
		wantParts(t, callQuarkus(browser, "createMessage", `"topicName":"orders","partition":1,"key":"k","value":"typed","headers":{}`),
			`"partition":1,"offset":50`, `"key":"k","value":"typed"`)
		_, err := fmt.Fprintln(browser.input, quarkusCall("deleteTopic", `"topicName":"orders"`))
		harness.Must(t, err)
		c.wantNoTopic("orders")
	})
}
