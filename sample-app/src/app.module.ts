import { Module, ValidationPipe } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { APP_PIPE } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestjs-distributed-lock';
import { LockInspectorModule } from 'nestjs-distributed-lock/inspector';
import { ClusterCronModule } from './cluster-cron/cluster-cron.module.js';
import { validateEnvironment } from './environment.js';
import { FlashSaleModule } from './flash-sale/flash-sale.module.js';
import { LocalhostGuard } from './locks/localhost.guard.js';
import { LockConfigService } from './locks/lock-config.service.js';
import { OrdersModule } from './orders/orders.module.js';
import { PaymentCallbackModule } from './payment-callback/payment-callback.module.js';
import { PointsModule } from './points/points.module.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true, validate: validateEnvironment }),
    ScheduleModule.forRoot(),
    LockModule.forRootAsync({ isGlobal: true, useClass: LockConfigService }),
    LockInspectorModule.forRoot({ path: '/locks', guard: LocalhostGuard, showKeys: true }),
    OrdersModule,
    FlashSaleModule,
    PaymentCallbackModule,
    ClusterCronModule,
    PointsModule,
  ],
  providers: [{ provide: APP_PIPE, useValue: new ValidationPipe({ whitelist: true }) }],
})
export class AppModule {}
