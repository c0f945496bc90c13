package main

import (
	"encoding/base64"
	"fmt"
	"math/rand"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keyCount = 10_000
	// valueCount is a prime, so that the values of a key differ. It is large enough that no value
	// repeats within 2 MB of a partition, which is twice the largest batch.
	valueCount = 30_011
)

// A corpus is an endless series of records that is the same in every run. Keys and values are
// generated in advance, so that a measurement does not include that work.
type corpus struct {
	keys, values [][]byte
	// records and bytes count what next has returned.
	records, bytes int
}

// newCorpus generates no more values than the number of records that the caller expects to send.
func newCorpus(records int) *corpus {
	c, orders := &corpus{}, newOrders()
	for number := range keyCount {
		c.keys = append(c.keys, fmt.Appendf(nil, "k%d", number))
	}
	for number := range min(records, valueCount) {
		c.values = append(c.values, orders.event(number))
	}
	return c
}

func (c *corpus) next() *kgo.Record {
	record := &kgo.Record{Key: c.keys[c.records%keyCount], Value: c.values[c.records%len(c.values)]}
	c.records++
	c.bytes += len(record.Key) + len(record.Value)
	return record
}

// orders invents the events of a shop. The mix of field names, words with a Zipf distribution and
// random identifiers is tuned to an average of 860 bytes, which lz4 compresses to about 0.40 and
// zstd to about 0.28 in large batches. Debian's package index has these figures as JSON.
type orders struct {
	*rand.Rand
	words []string
	ranks *rand.Zipf
}

func newOrders() *orders {
	const consonants, vowels, wordCount = "bcdfghklmnprstvw", "aeiou", 20_000
	o := &orders{Rand: rand.New(rand.NewSource(1))}
	o.ranks = rand.NewZipf(o.Rand, 1.3, 2, wordCount-1)
	for range wordCount {
		var word []byte
		for range 2 + o.Intn(3) {
			word = append(word, consonants[o.Intn(len(consonants))], vowels[o.Intn(len(vowels))])
		}
		o.words = append(o.words, string(word))
	}
	return o
}

func (o *orders) word() string { return o.words[o.ranks.Uint64()] }

func (o *orders) oneOf(choices ...string) string { return choices[o.Intn(len(choices))] }

func (o *orders) random(size int) []byte {
	bytes := make([]byte, size)
	o.Read(bytes)
	return bytes
}

func (o *orders) event(number int) []byte {
	first, last := o.word(), o.word()
	text := fmt.Appendf(make([]byte, 0, 1024),
		`{"eventId":"%x","type":"order.%s","schemaVersion":3,"occurredAt":%d,"traceId":"%x",`,
		o.random(16), o.oneOf("created", "paid", "shipped", "delivered"), 1_700_000_000_000+number*37, o.random(16))
	text = fmt.Appendf(text, `"customer":{"id":%d,"name":"%s %s","email":"%s.%s@example.com"},`,
		o.Intn(1_000_000), first, last, first, last)
	text = fmt.Appendf(text, `"shippingAddress":{"street":"%d %s Street","city":"%s","country":"%s"},`,
		1+o.Intn(200), o.word(), o.word(), o.oneOf("US", "DE", "FR", "GB", "JP"))
	text = fmt.Appendf(text, `"payment":{"method":"%s","status":"authorized","currency":"USD","signature":"%s"},"items":[`,
		o.oneOf("credit_card", "invoice", "bank_transfer"), base64.StdEncoding.EncodeToString(o.random(96)))
	for range 1 + o.Intn(5) {
		text = fmt.Appendf(text, `{"productId":%d,"description":"%s %s","quantity":%d,"unitPrice":%d.99,"taxCategory":"standard"},`,
			10_000+o.ranks.Uint64(), o.word(), o.word(), 1+o.Intn(3), o.Intn(100))
	}
	return append(text[:len(text)-1], "]}"...)
}
