apiVersion: v2
name: millrace
description: Change data capture, Kafka Connect's API and functions between topics
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.28.0-0"
home: https://github.com/millrace/millrace
sources: [https://github.com/millrace/millrace]
keywords: [kafka, kafka-connect, cdc, debezium, etl]
