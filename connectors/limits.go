package connectors

// Limits describes the values that a column of a target holds. The zero value holds all. Each group
// of fields applies to one kind of column. Plans carry it as JSON: only add fields.
type Limits struct {
	// RealDays excludes the dates of MySQL that no calendar has, such as 1985-00-00.
	RealDays bool `json:"real_days,omitempty"`
	// FirstYear and LastYear bound dates, and exclude infinity. LastYear is 0 if there is no bound.
	FirstYear int `json:"first_year,omitempty"`
	LastYear  int `json:"last_year,omitempty"`
	// NearestDay means that the nearest date replaces one outside these years. Otherwise NULL does.
	NearestDay bool `json:"nearest_day,omitempty"`
	// DateOnly excludes a time of day.
	DateOnly bool `json:"date_only,omitempty"`
	// Tick is the step between two times, in microseconds. With 0 or 1, all times fit.
	Tick int64 `json:"tick,omitempty"`
	// CutsSeconds means that a finer time is cut. Otherwise it is rounded.
	CutsSeconds bool `json:"cuts_seconds,omitempty"`

	// Finite excludes NaN and infinite numbers.
	Finite bool `json:"finite,omitempty"`
	// Digits bounds the digits of a decimal, and Scale those of its fraction. Digits is 0 if there is
	// no bound.
	Digits int `json:"digits,omitempty"`
	Scale  int `json:"scale,omitempty"`
	// SignificantDigits bounds the digits of a number wherever its point is, also in JSON. A longer
	// number is replaced by its text. It is 0 if there is no bound.
	SignificantDigits int `json:"significant_digits,omitempty"`

	// NoNUL excludes NUL bytes in text, and NoEscapedNUL their escape in JSON.
	NoNUL        bool `json:"no_nul,omitempty"`
	NoEscapedNUL bool `json:"no_escaped_nul,omitempty"`

	// JSONDepth bounds the levels of arrays and objects, unless it is 0.
	JSONDepth int `json:"json_depth,omitempty"`
	// JSONDoubles means that a number in JSON is an integer of 64 bits or a double. InexactDoubles means
	// that the server also misreads some doubles, as MySQL 8.0 does.
	JSONDoubles    bool `json:"json_doubles,omitempty"`
	InexactDoubles bool `json:"inexact_doubles,omitempty"`
}
