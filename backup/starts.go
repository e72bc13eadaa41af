package backup

import (
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
)

func savedStarts(s *catalog.Stream) archive.Starts {
	return archive.Starts{
		Kafka: archive.Start(s.KafkaStart), Trim: archive.Start(s.TrimStart), KafkaRaised: s.StartsRaised.Kafka, TrimRaised: s.StartsRaised.Trim,
	}
}

// StartsOf returns the starts of a copy in the catalog's form.
func StartsOf(s archive.Starts) catalog.Starts {
	return catalog.Starts{Kafka: catalog.Trim(s.Kafka), Trim: catalog.Trim(s.Trim), Raised: catalog.StartTimes{Kafka: s.KafkaRaised, Trim: s.TrimRaised}}
}
