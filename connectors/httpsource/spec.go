package httpsource

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// The class's own keys; those that it shares with the sink are in webclient.
const (
	Topic         = "topic"
	Interval      = "request.interval.ms"
	Mode          = "paging.mode"
	Appends       = "paging.appends"
	Parameter     = "paging.parameter"
	Start         = "paging.start"
	Size          = "paging.size"
	SizeParameter = "paging.size.parameter"
	Items         = "response.items.pointer"
	NextCursor    = "response.cursor.pointer"
	RecordKey     = "record.key.pointer"
	RecordCursor  = "record.cursor.pointer"
)

const (
	groupPaging = "Paging"
	groupRecord = "Records"
)

// The modes.
const (
	modeNone      = "none"
	modeCursor    = "cursor"
	modePage      = "page"
	modeOffset    = "offset"
	modeLink      = "link"
	modeTimestamp = "timestamp"
)

var rowEffects = configdef.RowEffects{
	Change: []string{
		Topic, RecordKey, Items, Mode, Appends, Parameter, Start, Size, SizeParameter, NextCursor, RecordCursor,
	},
	Stay: []string{Interval},
}

// parameters are what the modes' query parameters mostly are called.
var parameters = map[string]string{modeCursor: "cursor", modePage: "page", modeOffset: "offset", modeTimestamp: "since"}

// starts are where the modes begin; the others begin without the parameter.
var starts = map[string]string{modePage: "1", modeOffset: "0"}

var spec = configdef.New(
	configdef.Key{Name: Topic, Type: configdef.String, Required: true, Importance: configdef.High, Group: groupRecord, Example: "orders", Doc: "Topic for the items."},
	configdef.Key{
		Name: RecordKey, Type: configdef.String, Default: "", Check: webclient.CheckPointer, Importance: configdef.High, Group: groupRecord, Example: "/id",
		Doc: "JSON pointer to the value in an item that becomes the record's key. Empty: records have no key.",
	},
	configdef.Key{
		Name: Items, Type: configdef.String, Default: "", Check: webclient.CheckPointer, Importance: configdef.High, Group: groupRecord, Example: "/data",
		Doc: "JSON pointer (RFC 6901) to the list of items in a response. Empty: the whole response is the list. If an object is there, it is one item.",
	},
	configdef.Key{
		Name: Mode, Type: configdef.String, Default: modeNone, OneOf: []string{modeNone, modeCursor, modePage, modeOffset, modeLink, modeTimestamp}, Importance: configdef.High, Group: groupPaging,
		Doc: "How the source gets further items. none: it reads all items again when the response has changed. cursor: the response holds the next page's cursor at response.cursor.pointer. page: by page number, with paging.size items each. offset: by number of items to skip. link: the Link header (rel=next) or response.cursor.pointer holds the next page's URL. timestamp: it asks for items at or after the largest record.cursor.pointer so far, oldest first. With cursor, page, offset and link, see paging.appends.",
	},
	configdef.Key{
		Name: Appends, Type: configdef.Boolean, NoDefault: true, Importance: configdef.Medium, Group: groupPaging,
		Doc: "Whether the API only adds items at the end, so that the source polls only the last page. Otherwise a " +
			"pipeline reads all pages again, and writes the changed items. A single connector always polls the last page.",
	},
	configdef.Key{
		Name: Parameter, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupPaging, DependsOn: []string{Mode}, Example: "after",
		Doc: "Query parameter for the cursor, page, offset or time. Empty: cursor, page, offset or since, according to paging.mode.",
	},
	configdef.Key{
		Name: Start, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: groupPaging, DependsOn: []string{Mode}, Example: "2026-01-01T00:00:00Z",
		Doc: "Start value. Empty: page 1, offset 0, or a first request without the parameter.",
	},
	configdef.Key{
		Name:       Size,
		Type:       configdef.Int,
		Default:    "0",
		HasMin:     true,
		Importance: configdef.Medium,
		Group:      groupPaging,
		DependsOn:  []string{Mode},
		Doc:        "Number of items on a page; the source sends it in paging.size.parameter. paging.mode=page needs it to know when a page is full. 0: the API's default.",
	},
	configdef.Key{
		Name:       SizeParameter,
		Type:       configdef.String,
		Default:    "limit",
		Importance: configdef.Low,
		Group:      groupPaging,
		DependsOn:  []string{Size},
		Doc:        "Query parameter for paging.size. Empty: the source does not send it, and paging.size must equal the API's page size.",
	},
	configdef.Key{
		Name:       NextCursor,
		Type:       configdef.String,
		Default:    "",
		Check:      webclient.CheckPointer,
		Importance: configdef.Medium,
		Group:      groupPaging,
		DependsOn:  []string{Mode},
		Example:    "/meta/next_cursor",
		Doc:        "JSON pointer to the next page's cursor in a response, or to its URL with paging.mode=link. If the value is null, empty or missing, this page is the last one.",
	},
	configdef.Key{
		Name: RecordCursor, Type: configdef.String, Default: "", Check: webclient.CheckPointer, Importance: configdef.Medium, Group: groupPaging, DependsOn: []string{Mode}, Example: "/updated_at",
		Doc: "JSON pointer to an item's time or growing number, for paging.mode=timestamp. The source compares numbers as numbers, RFC 3339 times as times, and all else as text.",
	},
	configdef.Key{Name: Interval, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1, Importance: configdef.High, Group: groupPaging, Doc: "Time in milliseconds to wait after the last page before the next request. The source sends ETag and Last-Modified of the last response, so that the API can skip an unchanged body; not with paging.mode=link, where an unchanged page can have a new link."},
).Declare(rowEffects).With(webclient.Spec(webclient.Defaults{
	Redirects: "same-host", ResponseMax: "8388608", RetryAfterMax: "3600000", Example: "https://api.example.com/v1/orders",
})).Cross(together)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "http-source", Kind: connectors.KindSource, Version: "1.0.0",
		Doc:  "Polls an HTTP API by cursor, page, offset, link or time, and writes its items to a topic, each once.",
		Spec: spec, KeyConverter: "string", ValueConverter: "json", Validate: validate, CheckOffset: checkOffset, NewSource: func() connectors.SourceTask { return &source{} },
		Preview: connectors.PreviewOf(func() connectors.SourceTask { return &source{} }),
	})
}

func together(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	if !v.OK(Mode) {
		return nil
	}
	mode := v.String(Mode)
	need := func(key string, missing bool) {
		if v.OK(key) && missing {
			out = append(out, configdef.Problem{Key: key, Value: v.Given()[key]}.
				WithMessage("%s=%s needs %s.", Mode, mode, configdef.Ref(key)))
		}
	}
	switch mode {
	case modeCursor:
		need(NextCursor, v.String(NextCursor) == "")
	case modePage:
		need(Size, v.Int(Size) == 0)
	case modeTimestamp:
		need(RecordCursor, v.String(RecordCursor) == "")
	}
	if mode == modePage || mode == modeOffset {
		if _, err := number(v.String(Start)); v.String(Start) != "" && err != nil {
			cause := fmt.Sprintf("with %s=%s it must be a number.", Mode, mode)
			out = append(out, configdef.Invalid(Start, v.String(Start), cause))
		}
	}
	return out
}

func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	return webclient.Check(ctx, v)
}
