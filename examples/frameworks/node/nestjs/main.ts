/** A NestJS server with a lock per invoice. See docs/integrations/nestjs.md. */

import { setTimeout as sleep } from "node:timers/promises";

import { type ArgumentsHost, Catch, Controller, HttpException } from "@nestjs/common";
import { Inject, Module, Param, Post } from "@nestjs/common";
import { APP_FILTER, BaseExceptionFilter, NestFactory } from "@nestjs/core";
import { Client, LockError } from "leasehold";

import { LocksModule } from "./locks.module.js";

const { PORT = 3000, WORK_MS = 3000 } = process.env;

@Controller("invoices")
class InvoicesController {
  constructor(@Inject(Client) private readonly locks: Client) {}

  @Post(":id/send")
  send(@Param("id") id: string) {
    return this.locks.withLock(`invoice:${id}`, { wait: "5s" }, async (lease) => {
      await sleep(Number(WORK_MS), null, { signal: lease.signal }); // the work
      return { id, fencingToken: lease.fencingToken };
    });
  }
}

@Catch(LockError)
class LockErrorFilter extends BaseExceptionFilter {
  override catch({ code }: LockError, host: ArgumentsHost): void {
    super.catch(new HttpException({ error: code }, code === "LOCK_TIMEOUT" ? 409 : 503), host);
  }
}

@Module({
  imports: [LocksModule],
  controllers: [InvoicesController],
  providers: [{ provide: APP_FILTER, useClass: LockErrorFilter }],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ["error", "warn"] });
await app.enableShutdownHooks().listen(PORT, "127.0.0.1");
console.log(`listening on ${await app.getUrl()}`);
