version: v2
lint:
  use:
    - STANDARD
  except:
    - PACKAGE_DIRECTORY_MATCH # the folders are import paths of this module, which carries the name already
    - SERVICE_SUFFIX
    - RPC_REQUEST_STANDARD_NAME # streams of messages that have names of their own
    - RPC_RESPONSE_STANDARD_NAME
  ignore:
    - keda # its names are KEDA's
breaking:
  # WIRE_JSON: what is stored and sent keeps its meaning; names of Go symbols may change.
  use:
    - WIRE_JSON
