// The HTTP handler behind `outbox receive`. An error ends the process and fails the benchmark.
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { Ledger } from './ledger.mjs'

const ledger = new Ledger(JSON.parse(process.argv[2]).concurrency)

const server = createServer(async (request, response) => {
  const { data, idempotencykey } = /** @type {any} */ (await json(request))
  if (data.poison) {
    response.writeHead(422, { 'Outbox-Failure': 'permanent' }).end('poison')
    return
  }
  await ledger.apply(data, 'SELECT billing.outbox_apply($1) AS is_new', [idempotencykey])
  response.writeHead(204).end()
})
server.listen(0, '127.0.0.1', () => process.send?.(server.address()))
