-- The parts of a PostgreSQL database. The search path is pg_catalog, so that all names are qualified.
-- Columns: kind, schema, table, name, and a JSON object with the other fields of Part.
WITH RECURSIVE
  member AS (SELECT classid, objid FROM pg_depend WHERE deptype='e'
    OR deptype='i' AND classid IN ('pg_proc'::regclass, 'pg_type'::regclass)),
  n AS (SELECT tableoid class, oid, nspname::text s FROM pg_namespace
    WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'millrace_guard')
      AND (tableoid, oid) NOT IN (TABLE member)),
  tree(oid, s, t) AS (
    SELECT c.oid, s, CASE WHEN relkind IN ('r','p') THEN relname::text ELSE '' END
    FROM pg_class c JOIN n ON n.oid=relnamespace
    WHERE relkind IN ('r','p','v','m') AND NOT relispartition AND relname !~ '^millrace_'
      AND (c.tableoid, c.oid) NOT IN (TABLE member)
    UNION ALL SELECT c.oid, s, t FROM tree JOIN pg_inherits ON inhparent=tree.oid
      JOIN pg_class c ON c.oid=inhrelid AND relispartition),
  -- The parts of views and partitions have that relation as the prefix of their names.
  r AS (SELECT c.tableoid class, c.oid, s, t, c.oid::regclass::text q, relname, relkind, relpartbound, reloptions,
      relispopulated, relrowsecurity, relforcerowsecurity, relreplident, relpersistence, relowner, relacl,
      t<>'' AND NOT relispartition top, format('ALTER TABLE %s ', c.oid::regclass) alt,
      CASE WHEN t='' OR relispartition THEN c.oid::regclass||'.' ELSE '' END prefix,
      CASE relkind WHEN 'v' THEN 'VIEW ' WHEN 'm' THEN 'MATERIALIZED VIEW ' ELSE 'TABLE ' END word
    FROM tree JOIN pg_class c ON c.oid=tree.oid),
  a AS (SELECT r.*, attnum, attnotnull, attidentity, quote_ident(attname) col, pg_get_expr(adbin, adrelid) expression,
      coalesce(to_json(x)->>'attgenerated', '') computed, format_type(atttypid, atttypmod) typ,
      format_type(atttypid, -1) unbounded, format('%sALTER %I ', alt, attname) altcol,
      concat(format_type(atttypid, atttypmod), (SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname)
        FROM pg_collation WHERE oid=attcollation AND oid<>typcollation)) declared
    FROM r JOIN pg_attribute x ON attrelid=r.oid AND attnum>0 AND NOT attisdropped JOIN pg_type y ON y.oid=atttypid
      LEFT JOIN pg_attrdef ON adrelid=attrelid AND adnum=attnum WHERE top),
  y AS (SELECT x.tableoid class, x.oid, s, x.oid::regtype::text q, typname, typtype, typrelid, typnotnull,
      format_type(typbasetype, typtypmod) base, pg_get_expr(typdefaultbin, 0) expression
    FROM pg_type x JOIN n ON n.oid=typnamespace
    WHERE typtype IN ('e','d','c') AND (x.tableoid, x.oid) NOT IN (TABLE member)),
  f AS (SELECT x.tableoid class, x.oid, s, x.oid::regprocedure::text q, proname, proowner, proacl
    FROM pg_proc x JOIN n ON n.oid=pronamespace
    WHERE x.oid NOT IN (SELECT aggfnoid::oid FROM pg_aggregate) AND (x.tableoid, x.oid) NOT IN (TABLE member)),
  seq AS (SELECT c.tableoid class, c.oid, s, c.oid::regclass::text q, relname, refobjid, refobjsubid, deptype,
      seqtypid::regtype typ, format('INCREMENT %s MINVALUE %s MAXVALUE %s START %s CACHE %s %sCYCLE', seqincrement,
        seqmin, seqmax, seqstart, seqcache, CASE WHEN NOT seqcycle THEN 'NO ' END) options
    FROM pg_sequence JOIN pg_class c ON c.oid=seqrelid JOIN n ON n.oid=relnamespace
      LEFT JOIN pg_depend ON classid=c.tableoid AND objid=c.oid AND refclassid=classid AND deptype IN ('a','i','e')),
  grants AS (SELECT class, id, concat(format('REVOKE ALL ON %s FROM PUBLIC;', object),
      (SELECT string_agg(DISTINCT format('REVOKE ALL ON %s FROM %s;', object, grantee::regrole), '')
        FROM pg_default_acl, aclexplode(defaclacl) WHERE pg_get_userbyid(defaclrole)=current_user
          AND grantee NOT IN (0, defaclrole)),
      (SELECT string_agg(format('GRANT %s ON %s TO %s %s;', privilege_type, object,
          CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
          CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), '') FROM aclexplode(acl) WHERE grantee<>owner),
      format('ALTER %s OWNER TO %s', object, owner::regrole)) script
    FROM (SELECT class, oid, 'TABLE '||q, relowner, relacl FROM r
      UNION ALL SELECT class, oid, 'ROUTINE '||q, proowner, coalesce(proacl, acldefault('f', proowner)) FROM f
    ) o(class, id, object, owner, acl)),
  part(kind, s, t, name, class, id, sub, commented, fields) AS (
  SELECT 'schema', s, '', quote_ident(s), class, oid, 0, NULL, json_build_object('create', format('CREATE SCHEMA %I', s),
      'drop', format('DROP SCHEMA %I', s), 'object', format('SCHEMA %I', s), 'id', class||' '||oid) FROM n
  UNION ALL SELECT 'extension', '', '', extname::text, tableoid, oid, 0, NULL, json_build_object(
      'create', format('CREATE EXTENSION %I SCHEMA %s', extname, extnamespace::regnamespace),
      'drop', CASE WHEN extconfig IS NULL THEN format('DROP EXTENSION %I', extname) END) FROM pg_extension
  UNION ALL SELECT CASE typtype WHEN 'e' THEN 'enum' ELSE 'type' END, s, '', q, class, oid, 0, 'TYPE '||q,
    json_build_object('definition', CASE typtype WHEN 'e' THEN list WHEN 'd' THEN base END,
      'create', CASE typtype WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s)', q, labels)
        WHEN 'd' THEN format('CREATE DOMAIN %s AS %s', q, base) ELSE format('CREATE TYPE %s AS ()', q) END,
      'drop', 'DROP TYPE '||q, 'rename', CASE typtype WHEN 'e' THEN format('ALTER TYPE %s RENAME TO ', q) END,
      'identifier', quote_ident(typname), 'object', 'TYPE '||q, 'id', class||' '||oid)
    FROM y, LATERAL (SELECT json_agg(enumlabel ORDER BY enumsortorder)::text list,
      string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) labels FROM pg_enum WHERE enumtypid=y.oid) e
  UNION ALL SELECT 'attribute', s, '', format('%s.%I', q, attname), class, y.oid, attnum, NULL, json_build_object(
      'definition', format_type(atttypid, atttypmod), 'object', q,
      'create', format('ALTER TYPE %s ADD ATTRIBUTE %I %s', q, attname, format_type(atttypid, atttypmod)))
    FROM y JOIN pg_attribute ON attrelid=typrelid AND NOT attisdropped
  UNION ALL SELECT kind, s, '', q, class, oid, 0, NULL, json_build_object('definition', value,
      'alter', format('ALTER DOMAIN %s %s', q, coalesce('SET '||value, 'DROP '||property)),
      'drop', format('ALTER DOMAIN %s DROP %s', q, property))
    FROM y, LATERAL (VALUES ('not null', 'NOT NULL', CASE WHEN typnotnull THEN 'NOT NULL' END),
      ('setting', 'DEFAULT', 'DEFAULT '||expression)) v(kind, property, value) WHERE typtype='d'
  UNION ALL SELECT 'check', s, '', q||'.'||conname, x.tableoid, x.oid, 0, NULL, json_build_object('definition', def,
      'create', format('ALTER DOMAIN %s ADD CONSTRAINT %I %s', q, conname, def), 'object', q,
      'drop', format('ALTER DOMAIN %s DROP CONSTRAINT IF EXISTS %I', q, conname))
    FROM y JOIN pg_constraint x ON contypid=y.oid AND contype='c', pg_get_constraintdef(x.oid) def
  UNION ALL SELECT 'routine', s, '', q, f.class, oid, 0, 'ROUTINE '||q, json_build_object('definition', def,
      'create', def, 'alter', def, 'drop', 'DROP ROUTINE '||q, 'identifier', proname, 'object', 'ROUTINE '||q,
      'id', f.class||' '||oid, 'access', script)
    FROM f JOIN grants g ON g.class=f.class AND id=oid, pg_get_functiondef(oid) def
  -- A sequence must have the owner of its table.
  UNION ALL SELECT 'sequence', seq.s, coalesce(t, ''), seq.q, seq.class, seq.oid, 0, 'SEQUENCE '||seq.q,
    json_build_object('definition', concat_ws(' ', seq.typ, options, col), 'alter', change,
      'create', concat_ws('; ', format('CREATE SEQUENCE IF NOT EXISTS %s AS %s %s', seq.q, seq.typ, options),
        'DO '||quote_literal('BEGIN EXECUTE (SELECT '||quote_literal('ALTER SEQUENCE '||seq.q||' OWNER TO ')
          ||'||relowner::regrole FROM pg_class WHERE oid='||quote_literal(a.q)||'::regclass); END'), change),
      'drop', 'DROP SEQUENCE '||seq.q, 'identifier', quote_ident(seq.relname), 'object', 'SEQUENCE '||seq.q,
      'rename', CASE WHEN t<>'' THEN format('ALTER SEQUENCE %s RENAME TO ', seq.q) END, 'id', seq.class||' '||seq.oid)
    FROM seq LEFT JOIN a ON a.oid=refobjid AND attnum=refobjsubid,
      format('ALTER SEQUENCE %s AS %s %s OWNED BY %s', seq.q, seq.typ, options, coalesce(a.q||'.'||col, 'NONE')) change
    WHERE deptype IS NULL AND (seq.class, seq.oid) NOT IN (TABLE member) OR deptype='a' AND t<>''
  UNION ALL SELECT 'table', s, t, '', r.class, oid, 0, word||q,
      json_build_object('definition', pg_get_partkeydef(oid), 'object', q, 'access', script)
    FROM r JOIN grants g ON g.class=r.class AND id=oid WHERE top
  UNION ALL SELECT 'partition', s, t, q, class, oid, 0, word||q, json_build_object('definition', bound,
      'create', format('CREATE TABLE %s PARTITION OF %s %s %s', q, inhparent::regclass, bound,
        'PARTITION BY '||pg_get_partkeydef(oid)), 'object', inhparent::regclass::text,
      'alter', format('ALTER TABLE %s ATTACH PARTITION %s %s', inhparent::regclass, q, bound),
      'drop', format('ALTER TABLE %s DETACH PARTITION %s', inhparent::regclass, q),
      'rename', alt||'RENAME TO ', 'identifier', quote_ident(relname))
    FROM r JOIN pg_inherits ON inhrelid=oid, pg_get_expr(relpartbound, oid) bound WHERE NOT top
  UNION ALL SELECT 'setting', s, t, name, class, oid, 0, NULL, json_build_object('definition', value, 'alter', alt||value)
    FROM r, LATERAL (VALUES ('logging', CASE relpersistence WHEN 'u' THEN 'SET UNLOGGED' ELSE 'SET LOGGED' END),
      ('replica identity', 'REPLICA IDENTITY '||CASE relreplident WHEN 'd' THEN 'DEFAULT' WHEN 'f' THEN 'FULL'
        ELSE coalesce((SELECT format('USING INDEX %I', i.relname) FROM pg_index JOIN pg_class i ON i.oid=indexrelid
          WHERE indrelid=r.oid AND indisreplident), 'NOTHING') END)) v(name, value) WHERE top
  UNION ALL SELECT 'parameter', s, t, prefix||option_name, class, oid, 0, NULL, json_build_object(
      'definition', option_value, 'create', format('%sSET (%I=%L)', alt, option_name, option_value),
      'drop', format('%sRESET (%I)', alt, option_name))
    FROM r, pg_options_to_table(reloptions) WHERE t<>''
  UNION ALL SELECT 'column order', s, t, '', class, oid, 0, NULL,
    json_build_object('definition', string_agg(col, ',' ORDER BY attnum), 'object', q) FROM a GROUP BY s, t, class, oid, q
  -- A cast to a type with a length would cut the values. The sink writes hstore as JSON text.
  UNION ALL SELECT 'column', s, t, col, class, oid, attnum, format('COLUMN %s.%s', q, col), json_build_object(
      'definition', declared, 'object', q,
      'alter', CASE WHEN computed<>'' OR attidentity<>'' THEN altcol||'TYPE '||declared
        WHEN typ LIKE '%.hstore' THEN format($$CREATE OR REPLACE FUNCTION pg_temp.millrace_hstore(v text) RETURNS %3$s
          STRICT LANGUAGE sql AS $f$SELECT coalesce(string_agg(%3$s(key, value)::text, ','), '')::%3$s
          FROM json_each_text(v::json)$f$; %1$sDROP DEFAULT, ALTER %2$s TYPE %3$s USING pg_temp.millrace_hstore(%2$s)$$,
          altcol, col, typ)
        ELSE format('%sDROP DEFAULT, ALTER %s TYPE %s USING %2$s::text::%4$s', altcol, col, declared, unbounded) END)
    FROM a
  UNION ALL SELECT 'expression', s, t, col, class, oid, attnum, NULL, CASE computed WHEN '' THEN
      json_build_object('alter', altcol||'DROP EXPRESSION', 'object', q) ELSE json_build_object('definition', expression,
      'alter', format('%sSET EXPRESSION AS (%s)', altcol, expression), 'drop', altcol||'DROP EXPRESSION', 'object', q,
      'create', format('%sDROP %s; %1$sADD %2$s %s GENERATED ALWAYS AS (%s) %s', alt, col, declared, expression,
        CASE computed WHEN 's' THEN 'STORED' END)) END FROM a
  UNION ALL SELECT 'not null', s, t, col, class, oid, attnum, NULL, json_build_object(
      'definition', CASE WHEN attnotnull THEN 'NOT NULL' END,
      'alter', altcol||CASE WHEN attnotnull THEN 'SET' ELSE 'DROP' END||' NOT NULL',
      'drop', CASE WHEN attidentity='' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid=a.oid
        AND (indisprimary OR indisreplident) AND attnum=ANY(indkey)) THEN altcol||'DROP NOT NULL' END) FROM a
  UNION ALL SELECT 'setting', s, t, col||' default', class, oid, attnum, NULL, json_build_object('object', q,
      'definition', expression, 'alter', altcol||coalesce('SET DEFAULT '||expression, 'DROP DEFAULT'))
    FROM a WHERE computed=''
  UNION ALL SELECT 'setting', a.s, t, col||' identity', a.class, a.oid, attnum, NULL, json_build_object('definition', def,
      'alter', concat_ws('; ', altcol||'DROP IDENTITY IF EXISTS', altcol||'ADD GENERATED '||def))
    FROM a LEFT JOIN seq ON refobjid=a.oid AND refobjsubid=attnum AND deptype='i',
      LATERAL (SELECT CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END
        ||' AS IDENTITY (SEQUENCE NAME '||seq.q||' '||options||')') v(def)
  UNION ALL SELECT CASE contype WHEN 'p' THEN 'primary key' WHEN 'c' THEN 'check' WHEN 'f' THEN 'foreign key'
      ELSE 'unique index' END, s, t, prefix||conname, x.tableoid, x.oid, 0, format('CONSTRAINT %I ON %s', conname, q),
    json_build_object('definition', def, 'create', format('%sADD CONSTRAINT %I %s', alt, conname, def),
      'drop', format('%sDROP CONSTRAINT IF EXISTS %I', alt, conname), 'identifier', quote_ident(conname), 'object', q,
      'rename', CASE WHEN top THEN format('%sRENAME CONSTRAINT %I TO ', alt, conname) END)
    FROM r JOIN pg_constraint x ON conrelid=r.oid AND contype IN ('p','u','x','c','f') AND coninhcount=0,
      pg_get_constraintdef(x.oid) def
  UNION ALL SELECT CASE WHEN indisunique THEN 'unique index' ELSE 'index' END, s, t, prefix||x.relname, class, x.oid, 0,
    'INDEX '||x.oid::regclass, json_build_object('definition', substring(def FROM ' USING .*'),
      'create', replace(def, ' ON ONLY '||q, ' ON '||q), 'drop', 'DROP INDEX IF EXISTS '||x.oid::regclass, 'object', q,
      'rename', CASE WHEN top THEN format('ALTER INDEX %s RENAME TO ', x.oid::regclass) END,
      'identifier', quote_ident(x.relname))
    FROM r JOIN pg_index ON indrelid=r.oid AND indisvalid JOIN pg_class x ON x.oid=indexrelid, pg_get_indexdef(x.oid) def
    WHERE NOT x.relispartition AND x.relname !~ '^millrace_'
      AND x.oid NOT IN (SELECT conindid FROM pg_constraint WHERE contype IN ('p','u','x'))
  UNION ALL SELECT 'view', s, '', q, r.class, oid, 0, word||q, json_build_object('definition', word||def,
      'create', concat('CREATE ', word, q, def, CASE WHEN NOT relispopulated THEN ' WITH NO DATA' END),
      'alter', CASE relkind WHEN 'v' THEN 'CREATE OR REPLACE VIEW '||q||def END, 'drop', 'DROP '||word||'IF EXISTS '||q,
      'identifier', q, 'object', word||q, 'id', r.class||' '||oid, 'access', script)
    FROM r JOIN grants g ON g.class=r.class AND id=oid,
      concat(' WITH ('||array_to_string(reloptions, ', ')||')', ' AS ', rtrim(pg_get_viewdef(oid), ';')) def WHERE t=''
  UNION ALL SELECT 'policy', s, t, prefix||policyname, class, oid, 0, NULL, json_build_object('definition', def,
      'create', format('CREATE POLICY %I ON %s %s', policyname, q, def),
      'drop', format('DROP POLICY %I ON %s', policyname, q))
    FROM r JOIN pg_policies ON format('%I.%I', schemaname, tablename)=q, concat('AS ', permissive, ' FOR ', cmd, ' TO ',
      (SELECT string_agg(quote_ident(who), ', ') FROM unnest(roles) who), ' USING ('||qual||')',
      ' WITH CHECK ('||with_check||')') def
  UNION ALL SELECT 'trigger', s, t, prefix||tgname, x.tableoid, x.oid, 0, format('TRIGGER %I ON %s', tgname, q),
    json_build_object('definition', replace(def, ' ON '||q||' ', ' ')||tgenabled::text,
      'create', concat_ws('; ', def, alt||CASE tgenabled WHEN 'D' THEN 'DISABLE' WHEN 'A' THEN 'ENABLE ALWAYS'
        WHEN 'R' THEN 'ENABLE REPLICA' END||format(' TRIGGER %I', tgname)),
      'drop', format('DROP TRIGGER IF EXISTS %I ON %s', tgname, q))
    FROM r JOIN pg_trigger x ON tgrelid=r.oid AND NOT tgisinternal, pg_get_triggerdef(x.oid) def
    WHERE coalesce(to_json(x)->>'tgparentid', '0')='0'
  UNION ALL SELECT 'trigger', s, t, prefix||rulename, x.tableoid, x.oid, 0, NULL, json_build_object('definition', def,
      'create', def, 'drop', format('DROP RULE IF EXISTS %I ON %s', rulename, q))
    FROM r JOIN pg_rewrite x ON ev_class=r.oid AND rulename<>'_RETURN', pg_get_ruledef(x.oid) def
  UNION ALL SELECT 'row security', s, t, prefix, class, oid, 0, NULL, json_build_object('definition', def, 'alter', alt||def)
    FROM r, format('%s ROW LEVEL SECURITY, %sFORCE ROW LEVEL SECURITY',
      CASE WHEN relrowsecurity THEN 'ENABLE' ELSE 'DISABLE' END, CASE WHEN NOT relforcerowsecurity THEN 'NO ' END) def
    WHERE t<>'')
SELECT kind, s, t, name, fields::text FROM (
  SELECT kind, s, t, name, id, sub, fields FROM part
  UNION ALL SELECT 'comment', s, t, concat_ws(' ', name, kind), id, sub, json_build_object('definition', description,
      'create', format('COMMENT ON %s IS %L', commented, description), 'drop', format('COMMENT ON %s IS NULL', commented))
    FROM part JOIN pg_description ON classoid=class AND objoid=id AND objsubid=sub
    WHERE commented IS NOT NULL AND description !~ '^millrace [0-9a-f]{8}$'
) parts ORDER BY id, sub
