package lake

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"uuid"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"
)

// writeFirstMetadata writes the metadata file of a new table in the folder of its namespace.
func writeFirstMetadata(
	ctx context.Context, props iceberg.Properties, folder, name string, schema *iceberg.Schema,
	opts []catalog.CreateTableOpt,
) (meta table.Metadata, file string, err error) {
	var config catalog.CreateTableCfg
	for _, opt := range opts {
		opt(&config)
	}
	location := strings.TrimRight(folder, "/") + "/" + name
	meta, err = table.NewMetadata(schema, config.PartitionSpec, config.SortOrder, location, config.Properties)
	if err != nil {
		return nil, "", err
	}
	file, err = writeMetadata(ctx, props, meta)
	return meta, file, err
}

// writeMetadata writes the metadata file number 0 without compression, and returns its location.
func writeMetadata(ctx context.Context, props iceberg.Properties, meta table.Metadata) (string, error) {
	place, err := table.LoadLocationProvider(meta.Location(), meta.Properties())
	if err != nil {
		return "", err
	}
	file := place.NewMetadataLocation("00000-" + uuid.New().String() + ".metadata.json")
	store, err := io.LoadFS(ctx, props, file)
	if err != nil {
		return "", err
	}
	w, ok := store.(io.WriteFileIO)
	if !ok {
		return "", table.ErrWriteIORequired
	}
	text, err := json.Marshal(meta)
	if err != nil {
		return "", err
	}
	out, err := w.Create(file)
	if err != nil {
		return "", err
	}
	_, err = out.Write(text)
	return file, errors.Join(err, out.Close())
}
