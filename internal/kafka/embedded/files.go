package embedded

// This file reads and writes version 1 of kfake's storage format.

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	formatVersion  = 1
	indexEntrySize = 15

	// Attributes of a record batch.
	transactional = 0x10
	control       = 0x20

	// A batch's length counts from batchHeader, and its checksum from batchChecked.
	batchHeader  = 12
	batchChecked = 21
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// producerEntry is an entry of pids.log.
type producerEntry struct {
	Type     string `json:"type"`
	Producer int64  `json:"pid"`
	Epoch    int16  `json:"epoch"`
	Commit   bool   `json:"commit"`
}

// groupEntry is an entry of groups.log.
type groupEntry struct {
	Type        string  `json:"type"`
	Group       string  `json:"g"`
	Topic       string  `json:"t"`
	Partition   int32   `json:"p"`
	Offset      int64   `json:"o"`
	LeaderEpoch int32   `json:"e"`
	Metadata    *string `json:"m,omitempty"`
	Time        int64   `json:"lc"`
}

// encodeEntry returns a log entry: length, checksum, version and JSON.
func encodeEntry(entry any) ([]byte, error) {
	text, err := json.Marshal(entry)
	body := append([]byte{formatVersion, 0}, text...)
	head := binary.LittleEndian.AppendUint32(nil, uint32(len(body)))
	return append(binary.LittleEndian.AppendUint32(head, checksum(body)), body...), err
}

// decodeEntries returns the entries before the first damaged one, and their size.
func decodeEntries[T any](data []byte) (entries []T, size int) {
	const head, version = 8, 2
	for rest := data; len(rest) >= head; rest = data[size:] {
		length := int(binary.LittleEndian.Uint32(rest))
		if length < version || length > len(rest)-head ||
			checksum(rest[head:head+length]) != binary.LittleEndian.Uint32(rest[4:]) {
			break
		}
		var entry T
		if json.Unmarshal(rest[head+version:head+length], &entry) == nil {
			entries = append(entries, entry)
		}
		size += head + length
	}
	return entries, size
}

// repairLog returns a log's entries. It cuts off a partly written entry, which would hide all later ones.
func repairLog[T any](path string) ([]T, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	entries, size := decodeEntries[T](data)
	if err == nil && size < len(data) {
		err = os.Truncate(path, int64(size))
	}
	return entries, err
}

func appendEntry(path string, entry any) error {
	data, err := encodeEntry(entry)
	if err != nil {
		return err
	}
	return appendFile(path, data)
}

func appendFile(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Sync(), file.Close())
}

// decodeBatches visits the batches before the first damaged one, and returns their size.
func decodeBatches(data []byte, visit func(*kmsg.RecordBatch)) (size int) {
	for {
		var b kmsg.RecordBatch
		rest := data[size:]
		if b.ReadFrom(rest) != nil {
			return size
		}
		end := batchHeader + int(b.Length)
		if end < batchChecked || end > len(rest) || checksum(rest[batchChecked:end]) != uint32(b.CRC) {
			return size
		}
		visit(&b)
		size += end
	}
}

// appendIndexEntry adds the entry for a batch: version, checksum, leader epoch, timestamp and transaction flag.
func appendIndexEntry(index []byte, b *kmsg.RecordBatch) []byte {
	entry := [indexEntrySize]byte{formatVersion}
	binary.LittleEndian.PutUint32(entry[2:], uint32(b.PartitionLeaderEpoch))
	binary.LittleEndian.PutUint64(entry[6:], uint64(b.MaxTimestamp))
	if b.Attributes&(transactional|control) == transactional {
		entry[14] = 1
	}
	entry[1] = byte(checksum(entry[2:]))
	return append(index, entry[:]...)
}

// newMarker returns the batch that ends a transaction in a partition.
func newMarker(producer int64, epoch int16, commit bool) *kmsg.RecordBatch {
	key := kmsg.ControlRecordKey{Type: kmsg.ControlRecordKeyTypeAbort}
	if commit {
		key.Type = kmsg.ControlRecordKeyTypeCommit
	}
	record := kmsg.Record{Key: key.AppendTo(nil), Value: new(kmsg.EndTxnMarker).AppendTo(nil)}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // without the length's own byte
	now := time.Now().UnixMilli()
	b := &kmsg.RecordBatch{
		Magic: 2, Attributes: transactional | control, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producer, ProducerEpoch: epoch, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	data := b.AppendTo(nil)
	b.Length, b.CRC = int32(len(data)-batchHeader), int32(checksum(data[batchChecked:]))
	return b
}
