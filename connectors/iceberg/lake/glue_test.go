//go:build lake

package lake

import (
	"strings"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awsglue "github.com/aws/aws-sdk-go-v2/service/glue"
	"github.com/aws/aws-sdk-go-v2/service/glue/types"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

// glueShop returns a shop in Glue, and the client of a user who edits the catalog.
func glueShop(t *testing.T) (*shop, *awsglue.Client) {
	s := newShopIn(t, icetest.Catalogs["glue"](t), "", "3")
	return s, awsglue.New(awsglue.Options{
		BaseEndpoint: new(s.PyIceberg["glue.endpoint"]), Region: s.PyIceberg["glue.region"],
		Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
}

// The library alone would erase the description and the owner with each commit.
func TestGlueKeepsDescription(t *testing.T) {
	s, user := glueShop(t)
	entry := func() *types.Table {
		got, err := user.GetTable(t.Context(), &awsglue.GetTableInput{DatabaseName: new("shop"), Name: new("orders")})
		must(t, err)
		return got.Table
	}
	old := entry()
	old.StorageDescriptor.Columns[0].Comment = new("the number")
	_, err := user.UpdateTable(t.Context(), &awsglue.UpdateTableInput{
		DatabaseName: new("shop"), TableInput: &types.TableInput{
			Name: old.Name, TableType: old.TableType, Parameters: old.Parameters,
			StorageDescriptor: old.StorageDescriptor, Description: new("all orders"), Owner: new("sales"),
		},
	})
	must(t, err)
	tbl := s.open(t, 1, Positions)
	must(t, tbl.Upsert(t.Context(), row(1, "x", "1")))
	must(t, tbl.Commit(t.Context(), at(1)))
	now := entry()
	got := aws.ToStringSlice([]*string{now.Description, now.Owner, now.StorageDescriptor.Columns[0].Comment})
	if strings.Join(got, ", ") != "all orders, sales, the number" {
		t.Errorf("after a commit: %q", got)
	}
}

// The library's commit creates a missing table, unless a requirement fails.
func TestGlueCommitToDroppedTable(t *testing.T) {
	s, user := glueShop(t)
	tbl := s.open(t, 1, Positions)
	must(t, tbl.Upsert(t.Context(), row(1, "x", "1")))
	_, err := user.DeleteTable(t.Context(), &awsglue.DeleteTableInput{DatabaseName: new("shop"), Name: new("orders")})
	must(t, err)
	if err := tbl.Commit(t.Context(), at(1)); err == nil {
		t.Error("a commit has succeeded")
	}
	if _, err := s.cat.LoadTable(t.Context(), orders); !IsMissing(err) {
		t.Errorf("the dropped table: %v", err)
	}
}

func TestGlueLastingErrors(t *testing.T) {
	s, user := glueShop(t)
	for name, kind := range map[string]string{"files": "EXTERNAL_TABLE", "recent": "VIRTUAL_VIEW"} {
		_, err := user.CreateTable(t.Context(), &awsglue.CreateTableInput{
			DatabaseName: new("shop"), TableInput: &types.TableInput{Name: &name, TableType: &kind},
		})
		must(t, err)
		_, err = s.cat.LoadTable(t.Context(), table.Identifier{"shop", name})
		if err == nil || Passes(err) || !strings.Contains(err.Error(), "not an Iceberg table") {
			t.Errorf("%s: %v", kind, err)
		}
	}
	delete(s.Props, "warehouse")
	columns := []Column{{Name: "id", Type: iceberg.Int64Type{}}}
	err := Create(t.Context(), s.connect(t), table.Identifier{"shop", "items"}, columns, "", nil)
	if err == nil || Passes(err) || !strings.Contains(err.Error(), "iceberg.catalog.warehouse") {
		t.Errorf("without a warehouse: %v", err)
	}
}
