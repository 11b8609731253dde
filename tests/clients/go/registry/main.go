// Command registry uses the schema registry with the package sr of franz-go, and writes one record to the topic avro.
//
//	registry BOOTSTRAP FIRST_URL SECOND_URL
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func check(holds bool, facts ...any) {
	if !holds {
		log.Panic(facts...)
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	first, second := must(sr.NewClient(sr.URLs(os.Args[2]))), must(sr.NewClient(sr.URLs(os.Args[3])))

	name := must(first.CreateSchema(ctx, "name/v1", sr.Schema{Schema: `{"type":"fixed","name":"Id","size":1}`}))
	user := sr.Schema{
		Schema:     `{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}`,
		References: []sr.SchemaReference{{Name: "Id", Subject: "name/v1", Version: 1}},
	}
	created := must(first.CreateSchema(ctx, "avro-value", user))
	check(must(second.SchemaByID(ctx, created.ID)).Schema == user.Schema, "the schema of the id differs")
	check(must(second.LookupSchema(ctx, "avro-value", user)).ID == created.ID, "the lookup gives another id")
	check(must(second.SchemaByVersion(ctx, "avro-value", -1)).Version == 1, "the latest version")
	check(len(must(second.SchemaReferences(ctx, "name/v1", name.Version))) == 1, "the referrers")
	check(len(must(second.AllSchemas(ctx))) == 2 && len(must(second.SupportedTypes(ctx))) == 3, "the lists")

	verdict := must(second.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "avro-value", -1, sr.Schema{Schema: `"int"`}))
	check(!verdict.Is && len(verdict.Messages) > 0, verdict)
	level := first.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "avro-value")
	check(level[0].Err == nil && second.Compatibility(ctx, "avro-value")[0].Level == sr.CompatFull, level)
	mode := first.SetMode(ctx, sr.ModeReadOnly, "name/v1")
	check(mode[0].Err == nil && second.Mode(ctx, "name/v1")[0].Mode == sr.ModeReadOnly, mode)
	check(first.ResetMode(ctx, "name/v1")[0].Err == nil && first.ResetCompatibility(ctx, "avro-value")[0].Err == nil, "the resets")

	producer := must(kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.DefaultProduceTopic("avro")))
	head := must(new(sr.ConfluentHeader).AppendEncode(nil, created.ID, nil))
	refusal := producer.ProduceSync(ctx, kgo.SliceRecord(head)).FirstErr()
	check(errors.Is(refusal, kerr.InvalidRecord), refusal)
	must(producer.ProduceSync(ctx, kgo.SliceRecord(append(head, "\x18ada lovelace"...))).First())

	must(first.DeleteSubject(ctx, "avro-value", sr.SoftDelete))
	check(len(must(second.Subjects(ctx))) == 1, "the deleted subject is listed")
}
