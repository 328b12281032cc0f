pipeline: shop
sources:
  - name: eu
    url: mysql://cdc:s3cret@db1/shop?ssl-mode=required
    config:
      snapshot.max.threads: 4
  - name: us
    url: postgres://cdc:${file:/etc/db.properties:password}@db2:5433/shop
exclude: ["tmp_*", 销售.订单]
routes:
  - from: "orders_*"
    to: orders
  - {from: "audit.*", to: "old.$1", source: us, target: dw}
shard_column: _shard
steps:
  - mapping: keep
    tables: [customers]
  - function: enrich
    config:
      function.env.TOKEN: s3cret
targets:
  - name: dw
    url: postgres://loader:s3cret@dw/warehouse?sslmode=require&sslpassword=s3cret
    shape: history
  - name: lake
    url: iceberg+https://client:s3cret@catalog/api?warehouse=lake&s3.secret-access-key=s3cret
    schema: shop
  - name: files
    url: s3://key:s3cret@bucket/raw?format=csv
verify:
  every: 1h
