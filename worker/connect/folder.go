package connect

import (
	"archive/zip"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// folder is one plugin: a child of a folder of plugin.path, or an archive that is there itself.
type folder struct {
	path string // as the user knows it
	name string
	// dir has what the node keeps of it: the index, and in "path" the folder with its manifest, as Kafka Connect
	// wants to find it.
	dir     string
	classes []*connectorv1.Class
}

// find lists the plugins of plugin.path. What is kept of them goes below data.
func find(list []string, data string) ([]*folder, error) {
	var out []*folder
	add := func(path string) error {
		if isProgram(path) {
			return nil
		}
		sum, jars, err := fingerprint(path)
		if err != nil || jars == 0 {
			return err
		}
		name := filepath.Base(path)
		if isArchive(name) { // Kafka Connect would take its folder for an archive
			name = strings.TrimSuffix(name, filepath.Ext(name))
		}
		out = append(out, &folder{path: path, name: name, dir: filepath.Join(data, name+"-"+sum)})
		return nil
	}
	for _, element := range list {
		element, err := filepath.Abs(element)
		if err != nil {
			return nil, err
		}
		if isArchive(element) {
			if err := add(element); err != nil {
				return nil, err
			}
			continue
		}
		children, err := os.ReadDir(element)
		if err != nil {
			return nil, err
		}
		for _, c := range children {
			if err := add(filepath.Join(element, c.Name())); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

func isArchive(path string) bool {
	ext := strings.ToLower(filepath.Ext(path))
	return ext == ".jar" || ext == ".zip"
}

// fingerprint sums up the archives of a plugin by name, size and time: reading all of them would take too long
// at each start.
func fingerprint(path string) (sum string, jars int, err error) {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", 0, err
	}
	h := sha256.New()
	err = filepath.WalkDir(real, func(p string, d fs.DirEntry, err error) error {
		if err != nil || !isArchive(p) {
			return err
		}
		info, err := os.Stat(p)
		if err != nil || info.IsDir() {
			return err
		}
		jars++
		fmt.Fprintf(h, "%s %d %d\n", p, info.Size(), info.ModTime().UnixNano())
		return nil
	})
	return hex.EncodeToString(h.Sum(nil))[:12], jars, err
}

func (f *folder) index() string    { return filepath.Join(f.dir, "classes-2") }
func (f *folder) pathDir() string  { return filepath.Join(f.dir, "path") }
func (f *folder) location() string { return filepath.Join(f.pathDir(), f.name) }

// stage lays the plugin out for Kafka Connect, by a link, so that a manifest can lie beside it.
func (f *folder) stage() error {
	if err := os.MkdirAll(f.location(), 0o755); err != nil {
		return err
	}
	link := filepath.Join(f.location(), "plugin")
	if isArchive(f.path) {
		link += filepath.Ext(f.path)
	}
	if err := os.Symlink(f.path, link); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// load reads the index; false: there is none yet.
func (f *folder) load() (bool, error) {
	b, err := os.ReadFile(f.index())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	var d connectorv1.DescribeResponse
	if err == nil {
		err = proto.Unmarshal(b, &d)
	}
	f.classes = d.Classes
	return err == nil, err
}

// save writes the index last: it says that all else is there.
func (f *folder) save() error {
	if err := f.writeManifest(); err != nil {
		return err
	}
	b, err := proto.Marshal(&connectorv1.DescribeResponse{Classes: f.classes})
	if err != nil {
		return err
	}
	part := f.index() + ".part"
	if err := os.WriteFile(part, b, 0o644); err != nil {
		return err
	}
	return os.Rename(part, f.index())
}

// services are the interfaces by which Kafka Connect finds classes in manifests.
var services = map[connectorv1.Kind]string{
	connectorv1.Kind_KIND_SOURCE:           "org.apache.kafka.connect.source.SourceConnector",
	connectorv1.Kind_KIND_SINK:             "org.apache.kafka.connect.sink.SinkConnector",
	connectorv1.Kind_KIND_CONVERTER:        "org.apache.kafka.connect.storage.Converter",
	connectorv1.Kind_KIND_HEADER_CONVERTER: "org.apache.kafka.connect.storage.HeaderConverter",
	connectorv1.Kind_KIND_TRANSFORMATION:   "org.apache.kafka.connect.transforms.Transformation",
	connectorv1.Kind_KIND_PREDICATE:        "org.apache.kafka.connect.transforms.predicates.Predicate",
	connectorv1.Kind_KIND_CONFIG_PROVIDER:  "org.apache.kafka.common.config.provider.ConfigProvider",
}

// writeManifest names the classes in a jar of its own, since many plugins have no manifest. Without one a host
// would have to look at every class of the plugin, which can take half a minute of processor time.
func (f *folder) writeManifest() error {
	byService := map[string][]string{}
	for _, c := range f.classes {
		if s := services[c.Kind]; s != "" && !slices.Contains(byService[s], c.Name) {
			byService[s] = append(byService[s], c.Name)
		}
	}
	file, err := os.Create(filepath.Join(f.location(), "manifest.jar"))
	if err != nil {
		return err
	}
	z := zip.NewWriter(file)
	for service, names := range byService {
		var w interface{ Write([]byte) (int, error) }
		if w, err = z.Create("META-INF/services/" + service); err == nil {
			_, err = w.Write([]byte(strings.Join(names, "\n") + "\n"))
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, z.Close(), file.Close())
}

// newer compares versions by their numbers, as far as they go: "3.10.0.Final" is newer than "3.9.1".
func newer(a, b string) int {
	split := func(v string) []string {
		return strings.FieldsFunc(v, func(r rune) bool { return r == '.' || r == '-' })
	}
	return slices.CompareFunc(split(a), split(b), func(x, y string) int {
		if digits(x) && digits(y) {
			x, y = strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
			return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y))
		}
		return cmp.Compare(x, y)
	})
}

func digits(s string) bool { return strings.Trim(s, "0123456789") == "" }
