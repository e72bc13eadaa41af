package messages

import (
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/node/hosting"
)

// usualDataDirs are those of millrace dev, and of the packages of both brokers. With the trailing slash, the search follows a symbolic link.
var usualDataDirs = []string{"millrace-data/", "/var/lib/millrace/", "/var/lib/rabbitmq/"}

// presetSurvival replaces the load with bench.Survival, except for the flags that the user has given.
// The flags point into o.load, so it sets their values again.
func (o *trackingOptions) presetSurvival(flags *pflag.FlagSet) error {
	given := map[*pflag.Flag]string{}
	flags.Visit(func(f *pflag.Flag) { given[f] = f.Value.String() })
	o.load = bench.Survival()
	for f, value := range given {
		if f.Value.String() == value {
			continue
		}
		if err := f.Value.Set(value); err != nil {
			return err
		}
	}
	return nil
}

// usualAccount measures the stream in the first of the usualDataDirs that has it, or returns nil. The stream's name
// must be random, or the files could be those of another broker.
func (o *trackingOptions) usualAccount() *bench.Account {
	for _, dir := range usualDataDirs {
		if a, err := bench.AccountOf(dir, hosting.LogName(o.access.VHost, o.name), o.name); err == nil {
			return &a
		}
	}
	return nil
}

func printSurvival(w io.Writer, r *bench.TrackingResult) error {
	disk := "to see how much disk the offsets take, name the broker's folder with --data-dir"
	if r.Disk != nil {
		disk = fmt.Sprintf("the offsets take %s on disk, and the messages %s", output.Size(uint64(r.Disk.TrackingBytes())), output.Size(uint64(r.Disk.UserBytes)))
	}
	_, err := fmt.Fprintf(w, "%s stored %s in %.0f s\n%s of %s survived\n%s\n",
		output.Plural(uint64(r.Load.References), "consumer"), output.Plural(r.Stores, "offset"), r.Seconds,
		output.Count(r.Readable), output.Plural(r.Published, "message"), disk)
	return err
}
