package httpsource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// position is the place after the items that were handed on. Its JSON is the stored offset.
type position struct {
	Mode string `json:"mode"`
	// At is the cursor, page number, offset, link or time that the next request asks for; empty: none.
	At string `json:"at,omitempty"`
	// Seen items of that page are done. Last is the mark of the last item that is done, on any page.
	Seen int    `json:"seen,omitempty"`
	Last string `json:"last,omitempty"`
	// Marks are those of the items at the time At that are done.
	Marks []string `json:"marks,omitempty"`
	// ETag and Modified are those of the answer that is done with.
	ETag     string `json:"etag,omitempty"`
	Modified string `json:"modified,omitempty"`
	// Sound is stored with them. Earlier releases stored some that hide items.
	Sound bool `json:"sound,omitempty"`
	// Sum is the mark of that answer, where its items count as a whole.
	Sum string `json:"sum,omitempty"`
}

func (p *position) encode() map[string]any {
	stored := *p
	stored.Sound = p.ETag != "" || p.Modified != ""
	b, _ := json.Marshal(stored) // nothing in it that JSON does not know
	var out map[string]any
	_ = json.Unmarshal(b, &out)
	return out
}

func decodePosition(stored map[string]any, mode string) (*position, error) {
	b, err := json.Marshal(stored)
	if err != nil {
		return nil, err
	}
	var p position
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return nil, fmt.Errorf("the stored offset does not have this source's form: %w", err)
	}
	if p.Mode != mode {
		err := fmt.Errorf("the stored offset belongs to %s=%s, but the config has %s. Set the old mode again",
			Mode, p.Mode, mode)
		return nil, configdef.WithAdvice(err, configdef.Advice{
			Connector: ", or stop the connector and reset its offsets to read everything again",
			Pipeline:  ", or run millrace pipeline reload to read everything again",
		})
	}
	if p.Seen < 0 {
		return nil, errors.New(`the stored offset has a negative number of items in "seen"`)
	}
	if mode == modePage || mode == modeOffset {
		if _, err := number(p.At); err != nil {
			return nil, fmt.Errorf(`the field "at" of the stored offset is invalid: %w`, err)
		}
	}
	if !p.Sound { // without them one answer more is got
		p.Modified = ""
		if mode == modeTimestamp {
			p.ETag = ""
		}
	}
	return &p, nil
}

func number(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%q is not a non-negative number", text)
	}
	return n, nil
}

// partition is the source partition: the endpoint without its query, which may hold secrets.
func partition(url string) map[string]any { return map[string]any{"url": webclient.Endpoint(url)} }

// checkOffset implements connectors.Plugin's CheckOffset.
func checkOffset(config map[string]string, o connectors.Offset) error {
	want := webclient.Endpoint(config[webclient.URL])
	if url, ok := o.Partition["url"].(string); !ok || url != want || len(o.Partition) != 1 {
		return fmt.Errorf(`the partition must be {"url":%q}, where the URL is the value of %s`, want, webclient.URL)
	}
	if o.Position == nil {
		return nil
	}
	mode := config[Mode]
	if mode == "" {
		mode = modeNone
	}
	_, err := decodePosition(o.Position, mode)
	return err
}
