"""Usage: mlflow_store.py URL install|migrate|ROUND"""

import os
import sys

import sqlalchemy
from mlflow.entities import Metric, Param, ViewType
from mlflow.store.db import utils
from mlflow.store.tracking.sqlalchemy_store import SqlAlchemyStore

url, action = sys.argv[1:]
if action == "migrate":
    engine = sqlalchemy.create_engine(url)
    before = utils._get_schema_version(engine)
    utils._upgrade_db(engine)
    assert utils._get_schema_version(engine) != before
    sys.exit()

store = SqlAlchemyStore(url, os.getcwd())  # installs the schema, and the experiment with the id 0
if action != "install":
    assert store.create_experiment("Größe " + action) == str(int(action) + 1)
    run = store.create_run("1", "ada", 1, [], "run " + action).info.run_id
    store.log_batch(run, [Metric("loss", 0.1, 1, 0), Metric("gap", float("nan"), 1, 0)], [Param("rate", "0.5")], [])
    store.log_metric(run, Metric("loss", 1 / 30, 2, 1))
    assert len(store.search_runs(["1"], "metrics.loss < 0.05", ViewType.ALL)) == int(action) + 1
